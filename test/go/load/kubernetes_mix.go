//go:build !grpc164

// This file has the sustained mix of bench/bench-kubernetes.

package main

import (
	"flag"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// The API server attaches up to 1,000 events to one lease, for a limited time.
const eventsPerLease = 1000

var (
	writeRate    = flag.Float64("write-rate", 0, "writes per second of k8s-everyday, or of k8s-mix (default: unlimited)")
	compactEvery = flag.Duration("compact-every", 10*time.Second, "compaction interval of k8s-mix")
	listEvery    = flag.Duration("list-every", 10*time.Second, "pause between two lists of one API server in k8s-mix")
	eventTTL     = flag.Duration("event-ttl", time.Minute, "TTL of the events' leases in k8s-mix")
)

type mix struct {
	*settings
	clients              []*clientv3.Client
	leases, pods, events *resource
	end                  time.Time
	results              map[string]*calls
	eventCount           atomic.Int64

	mu      sync.Mutex
	listing [apiServers]int64 // The revision of each API server's list in progress, or 0.
	shared  [apiServers]sharedLease
}

type sharedLease struct {
	mu    sync.Mutex
	id    clientv3.LeaseID
	until time.Time
	uses  int
}

// sleep returns false if the mix is over before `duration` has passed.
func (m *mix) sleep(duration time.Duration) bool {
	time.Sleep(min(duration, time.Until(m.end)))
	return time.Now().Before(m.end)
}

func (m *mix) createEvent(server int) error {
	lease := &m.shared[server]
	lease.mu.Lock()
	if lease.uses == eventsPerLease || time.Now().After(lease.until) {
		ctx, cancel := m.call()
		granted, err := m.clients[server].Grant(ctx, int64(eventTTL.Seconds()))
		cancel()
		if err != nil {
			lease.mu.Unlock()
			return err
		}
		lease.id, lease.until, lease.uses = granted.ID, time.Now().Add(*eventTTL/4), 0
	}
	lease.uses++
	id := lease.id
	lease.mu.Unlock()
	return m.events.write(m.settings, m.clients[server], int(m.eventCount.Add(1)), new(int64), clientv3.WithLease(id))
}

// runWriter makes 50 % lease updates, 30 % pod updates and 20 % events.
func (m *mix) runWriter(writer int) {
	server := writer % apiServers
	var interval time.Duration
	if *writeRate > 0 {
		interval = time.Duration(writers / *writeRate * float64(time.Second))
	}
	for due := time.Now().Add(interval * time.Duration(writer) / writers); m.sleep(time.Until(due)); due = due.Add(interval) {
		switch choice := rand.IntN(10); {
		case choice < 5:
			m.leases.update(m.settings, m.clients[server], m.leases.indexOf(writer), m.results["lease"])
		case choice < 8:
			m.pods.update(m.settings, m.clients[server], m.pods.indexOf(writer), m.results["pod"])
		default:
			began := time.Now()
			m.results["create"].add(began, m.createEvent(server))
		}
	}
}

// revision returns 0 after a failure, which it records in `result`.
func (m *mix) revision(server int, result *calls) int64 {
	ctx, cancel := m.call()
	defer cancel()
	response, err := m.clients[server].Get(ctx, "/registry/health")
	if err != nil {
		result.add(time.Now(), err)
		return 0
	}
	return response.Header.Revision
}

// runLister lists all resources at one revision, alternately in pages of 10,000 and by RangeStream.
func (m *mix) runLister(server int) {
	pause := *listEvery * time.Duration(server) / apiServers
	for round := server; m.sleep(pause); round, pause = round+1, *listEvery {
		m.mu.Lock()
		revision := m.revision(server, m.results["page"])
		m.listing[server] = revision
		m.mu.Unlock()
		for _, r := range []*resource{m.leases, m.pods, m.events} {
			if round%2 == 0 {
				r.list(m.settings, m.clients[server], revision, 10000, m.results["page"], nil)
			} else {
				began := time.Now()
				m.results["stream"].add(began, r.stream(m.clients[server], revision, m.results["stream"]))
			}
		}
		m.mu.Lock()
		m.listing[server] = 0
		m.mu.Unlock()
	}
}

// runCompactor compacts to the revision of one interval ago, as the API server does. Its interval is far shorter than
// the API server's five minutes, so it also spares the lists in progress.
func (m *mix) runCompactor() {
	result := m.results["compact"]
	for previous, compacted := m.revision(0, result), int64(0); m.sleep(*compactEvery); previous = m.revision(0, result) {
		m.mu.Lock()
		target := slices.Min(append(slices.DeleteFunc(slices.Clone(m.listing[:]), func(r int64) bool { return r == 0 }), previous))
		m.mu.Unlock()
		if target > compacted {
			ctx, cancel := m.call()
			began := time.Now()
			_, err := m.clients[0].Compact(ctx, target)
			result.add(began, err)
			cancel()
			compacted = target
		}
	}
}

func runMix(s *settings, clients []*clientv3.Client) {
	m := &mix{settings: s, clients: clients, leases: nodeLeases(), pods: pods(), results: map[string]*calls{},
		events: &resource{name: "events", size: func(int) int { return 700 }}}
	m.leases.loadRevisions(s, clients[0])
	m.pods.loadRevisions(s, clients[0])
	names := []string{"lease", "pod", "create", "event", "page", "stream", "compact"}
	for _, name := range names {
		m.results[name] = begin("k8s-mix", name)
	}
	finish := watchAll(s, clients, m.results["event"], m.leases, m.pods, m.events)
	m.end = s.end()
	together(writers+apiServers+1, func(i int) {
		switch {
		case i < writers:
			m.runWriter(i)
		case i < writers+apiServers:
			m.runLister(i - writers)
		default:
			m.runCompactor()
		}
	})
	finish()
	for _, name := range names {
		m.results[name].print()
	}
}
