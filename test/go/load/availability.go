//go:build !grpc164

// The probe of bench/bench-availability. Puts and linearizable gets start on schedule, whether or not earlier ones have
// returned. It prints "ready", runs until its standard input is closed, and prints a probeReport.

package main

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/peer"
)

const (
	probePrefix       = "/probe/keys/"
	probeInterval     = 20 * time.Millisecond // between two puts, and between two gets
	probeLeaseSeconds = 5
	backlogValueBytes = 20000
	backlogWriters    = 20
)

var (
	streamEndpoints  = flag.String("streams-at", "", "availability: members at each of which two watches and a lease begin")
	keepaliveTime    = flag.Duration("keepalive-time", 30*time.Second, "availability: DialKeepAliveTime; the default is kube-apiserver's")
	keepaliveTimeout = flag.Duration("keepalive-timeout", 10*time.Second, "availability: DialKeepAliveTimeout; likewise")
	backlogBytes     = flag.Int("backlog", 0, "availability: bytes to write before the measurement")
)

func init() {
	cases["availability"] = loadCase{"puts, gets, watches and leases until standard input is closed", runAvailability}
}

type probeFailure struct {
	Began  float64 `json:"began"`  // Unix time
	Member string  `json:"member"` // address of the last attempt, if it had a connection
}

type probeReport struct {
	Sent       int            `json:"sent"`
	Failures   []probeFailure `json:"failures,omitempty"`
	Errors     map[string]int `json:"errors"` // of requests and watches, by text
	WatchDelay float64        `json:"watch_delay"`
	Slowest    float64        `json:"slowest"` // seconds that a request took
	LeasesLost int            `json:"leases_lost"`
	Wrong      map[string]int `json:"wrong"`
}

type probe struct {
	*settings
	periodic       []periodicCall
	mu             sync.Mutex // guards the rest
	report         probeReport
	acked          map[string]time.Time
	newestKey      string // of the acknowledged put with the highest revision
	newestRevision int64
	arrivals       []map[string]time.Time // by watch and key
	isLost         map[clientv3.LeaseID]bool
}

func newProbe(s *settings) *probe {
	return &probe{settings: s, report: probeReport{Errors: map[string]int{}, Wrong: map[string]int{}},
		acked: map[string]time.Time{}, newestKey: "0", isLost: map[clientv3.LeaseID]bool{}}
}

func (p *probe) locked(f func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f()
}

// insist retries a step before or after the measurement for a minute, and then exits.
func insist[T any](step func(context.Context) (T, error)) T {
	for began := time.Now(); ; time.Sleep(100 * time.Millisecond) {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second+time.Since(began)/10)
		result, err := step(ctx)
		cancel()
		if err == nil || time.Since(began) > time.Minute {
			fail(err)
			return result
		}
	}
}

type memberKey struct{}

// recordMember runs inside clientv3's retry loop, and only observes where each attempt goes.
func recordMember(ctx context.Context, method string, in, out any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, options ...grpc.CallOption) error {
	if member, ok := ctx.Value(memberKey{}).(*peer.Peer); ok {
		options = append([]grpc.CallOption{grpc.Peer(member)}, options...)
	}
	return invoke(ctx, method, in, out, conn, options...)
}

func (p *probe) client(endpoints ...string) *clientv3.Client {
	return connectProbe(p.config(), endpoints...)
}

func connectProbe(config clientv3.Config, endpoints ...string) *clientv3.Client {
	config.Endpoints, config.DialKeepAliveTime, config.DialKeepAliveTimeout = endpoints, *keepaliveTime, *keepaliveTimeout
	config.DialOptions = []grpc.DialOption{grpc.WithChainUnaryInterceptor(recordMember)}
	return insist(func(context.Context) (*clientv3.Client, error) { return clientv3.New(config) })
}

// A probeCall writes or reads a key, and returns the key's revision, or 0 if it does not exist.
type probeCall func(ctx context.Context, key string) (int64, error)

// request records a failure, or calls succeeded with the lock held.
func (p *probe) request(name string, call probeCall, key string, succeeded func(revision int64)) {
	ctx, cancel := p.call()
	defer cancel()
	var member peer.Peer
	began := float64(time.Now().UnixMicro()) / 1e6
	revision, err := call(context.WithValue(ctx, memberKey{}, &member), key)
	took := float64(time.Now().UnixMicro())/1e6 - began
	p.locked(func() {
		if took > p.report.Slowest {
			p.report.Slowest = took
		}
		if err == nil {
			succeeded(revision)
			return
		}
		p.report.Failures = append(p.report.Failures, probeFailure{began, fmt.Sprint(member.Addr)})
		p.report.Errors[name+": "+address.ReplaceAllString(err.Error(), "ADDRESS")]++
	})
}

// measure puts new keys, and gets the newest acknowledged one.
func (p *probe) measure(put, get probeCall) {
	var isOver atomic.Bool
	go func() {
		io.Copy(io.Discard, os.Stdin)
		isOver.Store(true)
	}()
	fmt.Println("ready")
	var pending sync.WaitGroup
	for i, began := 0, time.Now(); !isOver.Load(); i++ {
		time.Sleep(time.Until(began.Add(time.Duration(i) * probeInterval)))
		p.mu.Lock()
		key, readKey, expected := strconv.Itoa(i), p.newestKey, p.newestRevision
		p.report.Sent += 2
		p.mu.Unlock()
		pending.Go(func() {
			p.request("put", put, key, func(revision int64) {
				p.acked[key] = time.Now()
				if revision > p.newestRevision {
					p.newestKey, p.newestRevision = key, revision
				}
			})
		})
		pending.Go(func() {
			p.request("get", get, readKey, func(revision int64) {
				if revision < expected {
					p.report.Wrong["stale get"]++
				}
			})
		})
		for _, each := range p.periodic {
			if period := int(each.interval / probeInterval); i%period == 0 {
				p.locked(func() { p.report.Sent++ })
				call := func(ctx context.Context, _ string) (int64, error) { return 0, each.call(ctx, i/period) }
				pending.Go(func() { p.request(each.name, call, "", func(int64) {}) })
			}
		}
	}
	pending.Wait()
}

// watch calls started once the first watch exists. Like an application, it watches again after an error.
func (p *probe) watch(ctx context.Context, client *clientv3.Client, revision int64, isTimed bool, started func()) {
	arrivals := map[string]time.Time{}
	if isTimed {
		p.locked(func() { p.arrivals = append(p.arrivals, arrivals) })
	}
	for ; ; time.Sleep(100 * time.Millisecond) {
		responses := client.Watch(ctx, probePrefix, clientv3.WithPrefix(), clientv3.WithRev(revision+1), clientv3.WithPrevKV())
		started()
		for response := range responses {
			p.locked(func() {
				if err := response.Err(); err != nil {
					p.report.Errors["watch: "+err.Error()]++
				}
				for _, event := range response.Events {
					if event.Kv.ModRevision != revision+1 { // The probe is the only writer.
						p.report.Wrong["skipped, repeated or reordered event"]++
					}
					revision, arrivals[string(event.Kv.Key[len(probePrefix):])] = event.Kv.ModRevision, time.Now()
				}
			})
		}
	}
}

// startStreams opens them at one member, where they stay when the client learns the other endpoints.
func (p *probe) startStreams(endpoint string, revision int64) clientv3.LeaseID {
	client, background := p.client(endpoint), context.Background()
	likeKubernetes := p.config()
	likeKubernetes.Username, likeKubernetes.Password = "", ""
	watcher := connectProbe(likeKubernetes, endpoint)
	var starting sync.WaitGroup
	for _, ctx := range []context.Context{background, clientv3.WithRequireLeader(background)} {
		starting.Add(1)
		// A plain watch stays at a failed member, so only the order of its events is checked.
		go p.watch(ctx, watcher, revision, ctx != background, sync.OnceFunc(starting.Done))
	}
	starting.Wait()
	lease := insist(func(ctx context.Context) (*clientv3.LeaseGrantResponse, error) {
		return client.Grant(ctx, probeLeaseSeconds)
	}).ID
	renewals, err := client.KeepAlive(background, lease)
	fail(err)
	<-renewals
	go func() {
		for range renewals {
		}
		p.locked(func() { p.isLost[lease] = true })
	}()
	client.SetEndpoints(p.endpoints...)
	watcher.SetEndpoints(p.endpoints...)
	return lease
}

// finish checks the version of each stored key, and prints the report.
func (p *probe) finish(versions map[string]int64) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, version := range versions {
		if version > 1 {
			p.report.Wrong["put applied more than once"]++
		}
	}
	for key, acked := range p.acked {
		if versions[key] == 0 {
			p.report.Wrong["acknowledged put lost"]++
		}
		for _, arrivals := range p.arrivals {
			arrived, ok := arrivals[key]
			if !ok {
				arrived = time.Now()
			}
			p.report.WatchDelay = max(p.report.WatchDelay, arrived.Sub(acked).Seconds())
		}
	}
	p.report.LeasesLost = len(p.isLost)
	return json.NewEncoder(os.Stdout).Encode(p.report)
}

func writeBacklog(client *clientv3.Client) {
	together(backlogWriters, func(int) {
		value := make([]byte, backlogValueBytes)
		for range *backlogBytes / backlogValueBytes / backlogWriters {
			rand.Read(value)
			_, err := client.Put(context.Background(), "/probe/backlog", string(value))
			fail(err)
		}
	})
}

func runAvailability(s *settings) error {
	p, homes := newProbe(s), strings.Split(*streamEndpoints, ",")
	observer := p.client(homes...)
	list := func(ctx context.Context) (*clientv3.GetResponse, error) {
		return observer.Get(ctx, probePrefix, clientv3.WithRange(objectPrefix))
	}
	writeBacklog(observer)
	if *storeBytes > 0 {
		p.loadStore()
	}
	revision := insist(list).Header.Revision
	leases := make([]clientv3.LeaseID, len(homes))
	together(len(homes), func(i int) { leases[i] = p.startStreams(homes[i], revision) })
	writer, reader := p.client(s.endpoints...), p.client(s.endpoints...) // Each has its own round robin.
	p.measure(func(ctx context.Context, key string) (int64, error) {
		response, err := writer.Put(ctx, probePrefix+key, "v")
		if err != nil {
			return 0, err
		}
		return response.Header.Revision, nil
	}, func(ctx context.Context, key string) (int64, error) {
		response, err := reader.Get(ctx, probePrefix+key)
		if err != nil || len(response.Kvs) == 0 {
			return 0, err
		}
		return response.Kvs[0].ModRevision, nil
	})
	for _, lease := range leases {
		if insist(func(ctx context.Context) (*clientv3.LeaseTimeToLiveResponse, error) {
			return observer.TimeToLive(ctx, lease)
		}).TTL < 0 {
			p.locked(func() { p.isLost[lease] = true })
		}
	}
	versions := map[string]int64{}
	for _, kv := range insist(list).Kvs {
		versions[string(kv.Key[len(probePrefix):])] = kv.Version
	}
	return p.finish(versions)
}
