// Go's clientv3 while members of the cluster come and go: puts, a watch, a session and locks, until
// standard input ends. Then everything acknowledged must be there, told once and in order, and the
// session alive. Prints "errors N" (puts that failed) and "puts N longest MS". The argument names all
// endpoints. Built by test/e2e/cluster/cluster_clients_test.py with Debian's Go and etcd sources.
package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"time"

	"go.etcd.io/etcd/clientv3"
	"go.etcd.io/etcd/clientv3/concurrency"
)

const patience = 20 * time.Second

func must(err error) {
	if err != nil {
		panic(err)
	}
}

func expect(ok bool, format string, args ...interface{}) {
	if !ok {
		panic(fmt.Errorf(format, args...))
	}
}

type outcome struct {
	acked   map[int64]int // by revision
	failed  map[int]bool  // may have happened all the same
	last    int64
	longest time.Duration
}

// Numbers to one key, one after the other.
func write(client *clientv3.Client, over chan struct{}) outcome {
	out := outcome{acked: map[int64]int{}, failed: map[int]bool{}}
	last := time.Now()
	for n := 1; ; n++ {
		select {
		case <-over:
			return out
		default:
		}
		ctx, cancel := context.WithTimeout(context.Background(), patience)
		put, err := client.Put(ctx, "failover/n", strconv.Itoa(n))
		cancel()
		if err != nil {
			fmt.Fprintln(os.Stderr, "put:", err)
			out.failed[n] = true
			continue
		}
		out.acked[put.Header.Revision] = n
		out.last = put.Header.Revision
		if pause := time.Since(last); pause > out.longest {
			out.longest = pause
		}
		last = time.Now()
	}
}

// Every revision of the key up to `last`, as a watch that began before the first tells them.
func compare(events clientv3.WatchChan, out outcome) {
	seen := 0
	before := int64(0)
	for before < out.last {
		answer, ok := <-events
		expect(ok, "the watch has ended")
		must(answer.Err())
		for _, event := range answer.Events {
			rev := event.Kv.ModRevision
			expect(rev > before, "revision %d comes after %d", rev, before)
			before = rev
			value, err := strconv.Atoi(string(event.Kv.Value))
			must(err)
			if n, ok := out.acked[rev]; ok {
				expect(n == value, "%d was acknowledged at %d, where %d is", n, rev, value)
				seen++
			} else {
				expect(out.failed[value], "%d at %d was never written", value, rev)
			}
		}
	}
	expect(seen == len(out.acked), "%d of %d acknowledged puts are there", seen, len(out.acked))
}

func main() {
	client, err := clientv3.New(clientv3.Config{Endpoints: strings.Split(os.Args[1], ","), DialTimeout: patience})
	must(err)
	session, err := concurrency.NewSession(client, concurrency.WithTTL(10))
	must(err)
	events := client.Watch(clientv3.WithRequireLeader(context.Background()), "failover/n")
	over := make(chan struct{})
	written := make(chan outcome)
	go func() { written <- write(client, over) }()
	go func() {
		_, _ = io.ReadAll(os.Stdin)
		close(over)
	}()
	fmt.Println("ready")
	out := <-written
	compare(events, out)
	select {
	case <-session.Done():
		panic("the session's lease has expired")
	default:
	}
	mutex := concurrency.NewMutex(session, "failover/lock")
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	must(mutex.Lock(ctx))
	must(mutex.Unlock(ctx))
	must(session.Close())
	fmt.Println("errors", len(out.failed))
	fmt.Println("puts", len(out.acked), "longest", out.longest.Milliseconds())
}
