//go:build !grpc164

// This file makes the requests of a Kubernetes API server: guarded updates, prev_kv watches and lists.

package main

import (
	"context"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	apiServers     = 3
	writers        = 192
	objectBytesMax = 20 << 10
	indexDigits    = 8
)

var (
	nodeCount  = flag.Int("nodes", 0, "node leases of the k8s cases")
	podCount   = flag.Int("pods", 0, "pods of the k8s cases")
	podBytes   = flag.Int("pod-size", 0, "bytes of a pod (default: from 4 to 20 KiB)")
	passes     = flag.Int("passes", 1, "how often a k8s case updates or lists each object")
	randomData = func() []byte {
		data := make([]byte, 2*objectBytesMax)
		for i := range data {
			data[i] = byte(rand.Uint32())
		}
		return data
	}()
)

// resource is one kind of Kubernetes object. An object's size depends only on its index, so updates keep the total level.
type resource struct {
	name      string
	count     int
	size      func(index int) int
	revisions []int64      // The mod_revision of each object; an object has one writer.
	written   atomic.Int64 // Counts acknowledged writes, each of which every watch must deliver.
}

func nodeLeases() *resource {
	return &resource{name: "leases", count: *nodeCount, size: func(int) int { return 500 }}
}

func pods() *resource {
	return &resource{name: "pods", count: *podCount, size: func(index int) int { return or(*podBytes, 4096+index*7919%16385) }}
}

func (r *resource) prefix() string {
	return "/registry/" + r.name + "/"
}

func (r *resource) key(index int) string {
	return fmt.Sprintf("%snamespace-%03d/object-%0*d", r.prefix(), index%100, indexDigits, index)
}

// indexOf draws one of a writer's objects: those whose index modulo the number of writers is its own number.
func (r *resource) indexOf(writer int) int {
	return writer + writers*rand.IntN((r.count-writer+writers-1)/writers)
}

// value begins with the current time, from which a watch computes its delay.
func (r *resource) value(index int) string {
	var now [8]byte
	binary.LittleEndian.PutUint64(now[:], uint64(time.Now().UnixNano()))
	return string(now[:]) + string(randomData[rand.IntN(objectBytesMax):][:r.size(index)-len(now)])
}

// connectAPIServers gives each API server one connection, to one member.
func connectAPIServers(s *settings) []*clientv3.Client {
	var clients []*clientv3.Client
	for i := range apiServers {
		one := *s
		one.endpoints = []string{s.endpoints[i%len(s.endpoints)]}
		connected, err := one.connect(1)
		fail(err)
		clients = append(clients, connected...)
	}
	return clients
}

// put writes the objects with the given distinct indexes.
func (r *resource) put(s *settings, clients []*clientv3.Client, order []int, result *calls) {
	const batch, workers = 48, 6 // The largest batch stays below the default request limit.
	together(workers, func(worker int) {
		for first := worker * batch; first < len(order); first += workers * batch {
			var puts []clientv3.Op
			for _, index := range order[first:min(first+batch, len(order))] {
				puts = append(puts, clientv3.OpPut(r.key(index), r.value(index)))
			}
			ctx, cancel := s.call()
			began := time.Now()
			_, err := clients[worker%len(clients)].Txn(ctx).Then(puts...).Commit()
			result.add(began, err)
			cancel()
		}
	})
}

// list reads all objects at one revision; 0 is that of the first page. A limit of 0 requests a single page.
func (r *resource) list(s *settings, client *clientv3.Client, revision, limit int64, result *calls,
	each func(*mvccpb.KeyValue), options ...clientv3.OpOption) {
	options = append(options, clientv3.WithRange(clientv3.GetPrefixRangeEnd(r.prefix())), clientv3.WithLimit(limit))
	for from, seen := r.prefix(), 0; ; {
		ctx, cancel := s.call()
		began := time.Now()
		page, err := client.Get(ctx, from, append(options, clientv3.WithRev(revision))...)
		cancel()
		if err != nil {
			result.add(began, err)
			return
		}
		seen += len(page.Kvs)
		if !page.More {
			err = r.checkCount(seen)
		}
		result.add(began, err)
		result.objects.Add(int64(len(page.Kvs)))
		for i := 0; each != nil && i < len(page.Kvs); i++ {
			each(page.Kvs[i])
		}
		if !page.More {
			return
		}
		if revision == 0 {
			revision = page.Header.Revision
		}
		from = string(page.Kvs[len(page.Kvs)-1].Key) + "\x00"
	}
}

// stream reads all objects with one RangeStream call. It has no deadline, because a large database takes minutes.
func (r *resource) stream(client *clientv3.Client, revision int64, result *calls) error {
	chunks, err := client.GetStream(context.Background(), r.prefix(), clientv3.WithPrefix(), clientv3.WithRev(revision))
	if err != nil {
		return err
	}
	seen := 0
	for chunk := range chunks {
		if chunk.Err() != nil {
			return chunk.Err()
		}
		seen += len(chunk.Kvs)
		result.objects.Add(int64(len(chunk.Kvs)))
	}
	return r.checkCount(seen)
}

// checkCount accepts any number for a resource without a fixed count.
func (r *resource) checkCount(seen int) error {
	if r.count > 0 && seen != r.count {
		return fmt.Errorf("a list returned %d of %d %s", seen, r.count, r.name)
	}
	return nil
}

func (r *resource) loadRevisions(s *settings, client *clientv3.Client) {
	r.revisions = make([]int64, r.count)
	result := begin("", "")
	r.list(s, client, 0, 100000, result, func(kv *mvccpb.KeyValue) {
		index, err := strconv.Atoi(string(kv.Key[len(kv.Key)-indexDigits:]))
		fail(err)
		r.revisions[index] = kv.ModRevision
	}, clientv3.WithKeysOnly())
	if result.failed > 0 {
		fail(fmt.Errorf("cannot list the %s: %v", r.name, result.errors))
	}
}

// write puts the object if its mod_revision is *revision, and updates *revision in either case.
func (r *resource) write(s *settings, client *clientv3.Client, index int, revision *int64, options ...clientv3.OpOption) error {
	ctx, cancel := s.call()
	defer cancel()
	key := r.key(index)
	response, err := client.Txn(ctx).If(clientv3.Compare(clientv3.ModRevision(key), "=", *revision)).
		Then(clientv3.OpPut(key, r.value(index), options...)).Else(clientv3.OpGet(key)).Commit()
	if err != nil {
		return err
	}
	if !response.Succeeded {
		for _, kv := range response.Responses[0].GetResponseRange().Kvs {
			*revision = kv.ModRevision
		}
		return errors.New("the object has an unexpected mod_revision")
	}
	*revision = response.Header.Revision
	r.written.Add(1)
	return nil
}

func (r *resource) update(s *settings, client *clientv3.Client, index int, result *calls) {
	began := time.Now()
	result.add(began, r.write(s, client, index, &r.revisions[index]))
}

// watch records the delay of each put, from its request to its event. The function that it returns waits for the
// events of all acknowledged writes and cancels the watch.
func (r *resource) watch(s *settings, client *clientv3.Client, result *calls) (finish func()) {
	ctx, cancel := s.call()
	current, err := client.Get(ctx, r.prefix()) // A follower's watch must not start at a stale revision.
	cancel()
	fail(err)
	ctx, cancel = context.WithCancel(clientv3.WithRequireLeader(context.Background()))
	responses := client.Watch(ctx, r.prefix(), clientv3.WithPrefix(), clientv3.WithPrevKV(), clientv3.WithCreatedNotify(),
		clientv3.WithRev(current.Header.Revision+1))
	created := <-responses
	fail(created.Err())
	var seen atomic.Int64
	go func() {
		for response := range responses {
			if response.Err() != nil && ctx.Err() == nil {
				result.add(time.Now(), response.Err())
			}
			for _, event := range response.Events {
				if event.Type != mvccpb.PUT {
					continue
				}
				var err error
				if event.Kv.Version > 1 && (event.PrevKv == nil || len(event.PrevKv.Value) != len(event.Kv.Value)) {
					err = errors.New("an event lacks its prev_kv")
				}
				result.add(time.Unix(0, int64(binary.LittleEndian.Uint64(event.Kv.Value))), err)
				seen.Add(1)
			}
		}
	}()
	return func() {
		defer cancel()
		for end := time.Now().Add(s.timeout); seen.Load() < r.written.Load(); time.Sleep(time.Millisecond) {
			if time.Now().After(end) {
				result.add(end, errors.New("a watch did not deliver all events"))
				return
			}
		}
	}
}

// watchAll starts one watch per resource and API server.
func watchAll(s *settings, clients []*clientv3.Client, result *calls, resources ...*resource) (finish func()) {
	var watches []func()
	for _, client := range clients {
		for _, r := range resources {
			watches = append(watches, r.watch(s, client, result))
		}
	}
	return func() {
		for _, finish := range watches {
			finish()
		}
	}
}
