//go:build !grpc164

// This file has the single workloads of bench/bench-kubernetes. All of them need the objects of k8s-create.

package main

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	pageObjects = 500
	coldReaders = 64
)

func init() {
	add := func(name, what string, run func(*settings, []*clientv3.Client)) {
		cases[name] = loadCase{what, func(s *settings) error {
			clients := connectAPIServers(s)
			defer closeAll(clients)
			run(s, clients)
			return nil
		}}
	}
	add("k8s-create", "creates -nodes node leases and -pods pods", createObjects)
	add("k8s-everyday", "reads and updates leases and pods at an even -write-rate, with prev_kv watches", runEveryday)
	add("k8s-history", "overwrites a random pod -pods times", createHistory)
	add("k8s-background", "k8s-everyday until standard input ends; an empty line announces its start", runBackground)
	add("k8s-leases", "updates each node lease, with a prev_kv watch per connection",
		func(s *settings, clients []*clientv3.Client) { updateAll(s, clients, nodeLeases()) })
	add("k8s-pods", "updates each pod, with a prev_kv watch per connection",
		func(s *settings, clients []*clientv3.Client) { updateAll(s, clients, pods()) })
	add("k8s-list", "lists the pods in pages of 500 on each connection",
		func(s *settings, clients []*clientv3.Client) { listAll(s, clients, pageObjects) })
	add("k8s-keys", "lists the pods with keys_only on each connection",
		func(s *settings, clients []*clientv3.Client) { listAll(s, clients, 0, clientv3.WithKeysOnly()) })
	add("k8s-cold-get", "gets distinct pods with 64 readers, and one cached key concurrently", getDistinct)
	add("k8s-cold-list", "reads one page of 500 pods, and one cached key concurrently", listOnePage)
	add("k8s-mix", "updates, events, watches, compaction and lists concurrently", runMix)
}

// createObjects uses a random order, which scatters the rows as updates would.
func createObjects(s *settings, clients []*clientv3.Client) {
	result := begin("k8s-create", "create")
	nodeLeases().put(s, clients, rand.Perm(*nodeCount), result)
	pods().put(s, clients, rand.Perm(*podCount), result)
	result.print()
}

// createHistory leaves superseded rows between current ones. Each round is a tenth of a permutation, because a
// transaction may not put a key twice.
func createHistory(s *settings, clients []*clientv3.Client) {
	result := begin("k8s-history", "create")
	for range 10 {
		pods().put(s, clients, rand.Perm(*podCount)[:*podCount/10], result)
	}
	result.print()
}

func updateAll(s *settings, clients []*clientv3.Client, r *resource) {
	r.loadRevisions(s, clients[0])
	events := begin("k8s-"+r.name, "event")
	finish := watchAll(s, clients, events, r)
	order := rand.Perm(r.count)
	updates := begin("k8s-"+r.name, "update")
	together(writers, func(writer int) {
		for range *passes {
			for at := writer; at < r.count; at += writers {
				r.update(s, clients[writer%len(clients)], order[at], updates)
			}
		}
	})
	finish()
	updates.print()
	events.print()
}

// updateEvenly updates a pod for every three leases, each after a linearizable read. It calls ready() before the first,
// and leaves its watches open until the function that it returns is called.
func updateEvenly(s *settings, clients []*clientv3.Client, ready func(), isOver func(elapsed time.Duration) bool) func() {
	leases, pods := nodeLeases(), pods()
	leases.loadRevisions(s, clients[0])
	pods.loadRevisions(s, clients[0])
	events := begin("k8s-everyday", "event")
	finish := watchAll(s, clients, events, leases, pods)
	reads, updates := begin("k8s-everyday", "read"), begin("k8s-everyday", "update")
	interval := time.Duration(float64(time.Second) / *writeRate)
	ready()
	together(writers, func(writer int) {
		r, client := []*resource{pods, leases, leases, leases}[writer%4], clients[writer%len(clients)]
		for due := updates.began.Add(interval * time.Duration(writer)); !isOver(due.Sub(updates.began)); due = due.Add(writers * interval) {
			time.Sleep(time.Until(due))
			index, began := r.indexOf(writer), time.Now()
			reads.add(began, r.get(s, client, index))
			r.update(s, client, index, updates)
		}
	})
	updates.print()
	reads.print()
	return func() {
		finish()
		events.print()
	}
}

func runBackground(s *settings, clients []*clientv3.Client) {
	var isOver atomic.Bool
	go func() {
		_, err := io.Copy(io.Discard, os.Stdin)
		fail(err)
		isOver.Store(true)
	}()
	finish := updateEvenly(s, clients, func() { fmt.Println() }, func(time.Duration) bool { return isOver.Load() })
	finish()
}

// runEveryday idles with its watches open after the updates.
func runEveryday(s *settings, clients []*clientv3.Client) {
	duration := time.Until(s.end())
	finish := updateEvenly(s, clients, func() {}, func(elapsed time.Duration) bool { return elapsed >= duration })
	pause := duration / 3
	time.Sleep(pause / 5) // The members commit their databases.
	idle := begin("k8s-everyday", "idle")
	time.Sleep(pause)
	idle.print()
	finish()
}

func listAll(s *settings, clients []*clientv3.Client, limit int64, options ...clientv3.OpOption) {
	result := begin("k8s-list", "page")
	together(len(clients), func(i int) {
		for range *passes {
			pods().list(s, clients[i], 0, limit, result, nil, options...)
		}
	})
	result.print()
}

func (r *resource) get(s *settings, client *clientv3.Client, index int) error {
	ctx, cancel := s.call()
	defer cancel()
	response, err := client.Get(ctx, r.key(index))
	if err == nil && len(response.Kvs) != 1 {
		return errors.New("an object is missing")
	}
	return err
}

// withCachedGets reads pod 0 every 5 ms while `load` runs.
func withCachedGets(s *settings, client *clientv3.Client, load func()) {
	fail(pods().get(s, client, 0))
	result := begin("k8s-cold", "cached")
	var isOver atomic.Bool
	together(2, func(i int) {
		if i == 0 {
			load()
			isOver.Store(true)
			return
		}
		for again := true; again; again = !isOver.Load() {
			time.Sleep(5 * time.Millisecond)
			began := time.Now()
			result.add(began, pods().get(s, client, 0))
		}
	})
	result.print()
}

// getDistinct stops after a quarter of the pods: rows share pages, so later reads would hit the page cache.
func getDistinct(s *settings, clients []*clientv3.Client) {
	order := rand.Perm(*podCount)[:*podCount/4]
	withCachedGets(s, clients[0], func() {
		result, end := begin("k8s-cold", "get"), s.end()
		together(coldReaders, func(reader int) {
			for at := reader; at < len(order) && (at == reader || time.Now().Before(end)); at += coldReaders {
				began := time.Now()
				result.add(began, pods().get(s, clients[1+reader%2], order[at]))
			}
		})
		result.print()
	})
}

func listOnePage(s *settings, clients []*clientv3.Client) {
	withCachedGets(s, clients[0], func() {
		ctx, cancel := s.call()
		defer cancel()
		result := begin("k8s-cold", "page")
		page, err := clients[1].Get(ctx, pods().prefix(), clientv3.WithPrefix(), clientv3.WithLimit(pageObjects))
		result.add(result.began, err)
		if err == nil {
			result.objects.Add(int64(len(page.Kvs)))
		}
		result.print()
	})
}
