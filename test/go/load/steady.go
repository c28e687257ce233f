package main

import (
	"context"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	steadySmallKeys = 1000
	steadyLargeKeys = 16
	steadyLeases    = 50
	steadyLeaseTTL  = 10 // seconds; each lease is renewed five times in that time
)

var (
	steadyPrefix    = flag.String("prefix", "load/steady/", "steady: prefix of all keys")
	steadyRate      = flag.Float64("rate", 100, "steady: small puts per second, and as many gets")
	steadyLargeRate = flag.Float64("large-rate", 1, "steady: large puts per second, and half as many large gets")
	steadyLargeSize = flag.Int("large-size", 256<<10, "steady: bytes of a large value")
	steadyCompact   = flag.Duration("compact", 0, "steady: compact this often, and retain this much history (default: never)")
)

func init() {
	cases["steady"] = loadCase{"puts, gets, leases, a watch and compactions at fixed rates; prints `started` on stderr", runSteady}
}

// stream is one kind of call, started at a fixed rate. call gets its sequence number.
type stream struct {
	name string
	rate float64 // per second
	call func(ctx context.Context, i int) error
}

// offer is an open loop: a call starts on schedule even if earlier ones are pending, and its latency
// counts from the scheduled time, so a stall cannot hide by lowering the load.
func (s *settings) offer(c *calls, kind stream) {
	var pending sync.WaitGroup
	for i := 0; float64(i) < s.seconds*kind.rate; i++ {
		due := c.began.Add(time.Duration(float64(i) / kind.rate * float64(time.Second)))
		time.Sleep(time.Until(due))
		pending.Add(1)
		go func(i int) {
			defer pending.Done()
			ctx, cancel := s.call()
			defer cancel()
			c.add(due, kind.call(ctx, i))
		}(i)
	}
	pending.Wait()
}

// steady is the state of the case.
type steady struct {
	*settings
	client    *clientv3.Client
	leases    []clientv3.LeaseID
	acked     sync.Map     // revisions of acknowledged puts, each of which must reach the watch
	revision  atomic.Int64 // of a recent put
	compactAt atomic.Int64 // the revision at the time of the previous compaction
}

func steadyKey(kind string, i int) string {
	return fmt.Sprintf("%s%s/%d", *steadyPrefix, kind, i)
}

// write puts a value that begins with the current time, from which the watch computes its delay.
func (w *steady) write(ctx context.Context, key string, size int, options ...clientv3.OpOption) error {
	value := make([]byte, max(size, 8))
	binary.BigEndian.PutUint64(value, uint64(time.Now().UnixNano()))
	reply, err := w.client.Put(ctx, key, string(value), options...)
	if err == nil {
		w.acked.Store(reply.Header.Revision, true)
		w.revision.Store(reply.Header.Revision)
	}
	return err
}

func (w *steady) read(ctx context.Context, key string) error {
	reply, err := w.client.Get(ctx, key)
	if err == nil && len(reply.Kvs) != 1 {
		err = errors.New("a key is missing")
	}
	return err
}

// prepare writes the keys that are read and grants the leases that are renewed.
func (w *steady) prepare() error {
	ctx, cancel := w.call()
	defer cancel()
	if err := errors.Join(w.write(ctx, steadyKey("large", 0), *steadyLargeSize),
		w.write(ctx, steadyKey("small", 0), w.size)); err != nil {
		return err
	}
	w.leases = make([]clientv3.LeaseID, steadyLeases)
	failures := make([]error, steadyLeases)
	together(steadyLeases, func(i int) {
		lease, err := w.client.Grant(ctx, steadyLeaseTTL)
		if failures[i] = err; err == nil {
			w.leases[i] = lease.ID
		}
	})
	return errors.Join(failures...)
}

func (w *steady) streams() []stream {
	all := []stream{
		{"put", *steadyRate, func(ctx context.Context, i int) error {
			return w.write(ctx, steadyKey("small", i%steadySmallKeys), w.size)
		}},
		{"get", *steadyRate, func(ctx context.Context, _ int) error {
			return w.read(ctx, steadyKey("small", 0))
		}},
		{"large put", *steadyLargeRate, func(ctx context.Context, i int) error {
			return w.write(ctx, steadyKey("large", i%steadyLargeKeys), *steadyLargeSize)
		}},
		{"large get", *steadyLargeRate / 2, func(ctx context.Context, _ int) error {
			return w.read(ctx, steadyKey("large", 0))
		}},
		{"renew", 5 * steadyLeases / steadyLeaseTTL, func(ctx context.Context, i int) error {
			_, err := w.client.KeepAliveOnce(ctx, w.leases[i%steadyLeases])
			return err
		}},
		{"grant, put", *steadyRate / 20, func(ctx context.Context, i int) error { // left to expire
			lease, err := w.client.Grant(ctx, steadyLeaseTTL)
			if err != nil {
				return err
			}
			return w.write(ctx, steadyKey("leased", i), w.size, clientv3.WithLease(lease.ID))
		}},
	}
	if *steadyCompact > 0 {
		all = append(all, stream{"compact", 1 / steadyCompact.Seconds(), w.compact})
	}
	return all
}

func (w *steady) compact(ctx context.Context, _ int) error {
	now := w.revision.Load()
	before := w.compactAt.Swap(now)
	if before == 0 || before >= now {
		return nil
	}
	_, err := w.client.Compact(ctx, before)
	return err
}

// watch returns the revisions of the puts that it saw, once the key `last` is written or the watch fails.
func (w *steady) watch(ctx context.Context, events *calls, from int64, last string) map[int64]bool {
	seen := map[int64]bool{}
	for reply := range w.client.Watch(ctx, *steadyPrefix, clientv3.WithPrefix(), clientv3.WithRev(from), clientv3.WithFilterDelete()) {
		if err := reply.Err(); err != nil {
			events.add(time.Now(), err)
		}
		for _, event := range reply.Events {
			var err error
			if event.Kv.ModRevision < from {
				err = errors.New("an event is repeated or out of order")
			}
			from = event.Kv.ModRevision + 1
			seen[event.Kv.ModRevision] = true
			events.add(time.Unix(0, int64(binary.BigEndian.Uint64(event.Kv.Value))), err)
			if string(event.Kv.Key) == last {
				return seen
			}
		}
	}
	return seen
}

func runSteady(s *settings) error {
	clients, err := s.connect(1)
	if err != nil {
		return err
	}
	defer closeAll(clients)
	w := &steady{settings: s, client: clients[0]}
	if err := w.prepare(); err != nil {
		return err
	}
	from, last := w.revision.Load()+1, steadyKey("last", 0)
	events, watched := begin("steady", "event"), make(chan map[int64]bool)
	watching, stopWatching := context.WithCancel(context.Background())
	defer stopWatching()
	go func() { watched <- w.watch(watching, events, from, last) }()

	fmt.Fprintln(os.Stderr, "started")
	streams := w.streams()
	results := make([]*calls, len(streams))
	together(len(streams), func(i int) {
		results[i] = begin("steady", streams[i].name)
		s.offer(results[i], streams[i])
	})

	ctx, cancel := s.call()
	defer cancel()
	if err := w.write(ctx, last, s.size); err != nil {
		events.add(time.Now(), err)
	}
	time.AfterFunc(s.timeout, stopWatching)
	seen := <-watched
	w.acked.Range(func(key, _ any) bool {
		if revision := key.(int64); revision >= from && !seen[revision] {
			events.add(time.Now(), errors.New("an acknowledged put did not reach the watch"))
		}
		return true
	})
	for _, result := range append(results, events) {
		result.print()
	}
	return nil
}
