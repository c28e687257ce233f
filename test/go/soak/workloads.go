package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	usualTimeout = 5 * time.Second
	registers    = 4
	accounts     = 6
	leaseTTL     = 3
	// Longer than any outage of the soak, so such a session must survive.
	longSessionTTL = 90
	// A late lock key must be gone within this many successful reads, 100 ms apart.
	lateKeyReads = 50
)

// The pauses keep a process near 35 requests per second, so that several clusters fit on one core.
var workloads = []struct {
	name string
	run  func(*worker)
}{
	{"registers", func(w *worker) { w.useRegisters(usualTimeout) }},
	{"impatient", func(w *worker) { w.useRegisters(500 * time.Millisecond) }},
	{"bank", func(w *worker) { w.repeat(600, w.transfer) }},
	{"leases", func(w *worker) { w.repeat(600, w.useLease) }},
	{"long-session", func(w *worker) { w.useLocks(longSessionTTL) }},
	{"short-session", func(w *worker) { w.useLocks(5) }},
	{"long-watch", func(w *worker) { w.useWatches(24 * time.Hour) }},
	{"short-watch", func(w *worker) { w.useWatches(3 * time.Second) }},
}

// worker is one goroutine with one request at a time.
type worker struct {
	ctx           context.Context
	store         store
	process, name string
	random        *rand.Rand
	written       int
}

func (w *worker) emit(line record, err error) {
	line.Worker = w.name
	emit(line, err)
}

// report records a violation that one worker can see by itself.
func (w *worker) report(check, format string, arguments ...any) {
	w.emit(record{Op: "violation", Call: now(), Key: check, Value: fmt.Sprintf(format, arguments...)}, nil)
}

// repeat runs rounds until the process stops, and records those that return true as progress.
func (w *worker) repeat(meanPauseMs int, round func() bool) {
	for sleep(w.ctx, time.Duration(w.random.IntN(2*meanPauseMs))*time.Millisecond) {
		if began := now(); round() {
			w.emit(record{Op: "round", Call: began}, nil)
		}
	}
}

// unique returns a value that no other write has.
func (w *worker) unique() string {
	w.written++
	return fmt.Sprintf("%s/%s/%d", w.process, w.name, w.written)
}

func (w *worker) do(r request, timeout time.Duration) (response, error) {
	line := record{Op: r.op, Call: now(), Timeout: timeout.Seconds(), Key: r.key, Value: unpadded(r.value), Compared: r.revision}
	got, err := w.store.do(r, timeout)
	line.Revision, line.Succeeded, line.Pairs = got.revision, got.succeeded, got.pairs
	w.emit(line, err)
	return got, err
}

// attempt records a call that consists of several requests.
func (w *worker) attempt(op, key string, call func() error) bool {
	line := record{Op: op, Key: key, Call: now(), Timeout: usualTimeout.Seconds()}
	err := call()
	w.emit(line, err)
	return err == nil
}

func (w *worker) useRegisters(timeout time.Duration) {
	w.repeat(250, func() bool {
		write := request{op: opPut, key: fmt.Sprint("app/register/", w.random.IntN(registers)), value: w.unique()}
		if w.random.IntN(100) == 0 {
			write.value += strings.Repeat(" ", w.random.IntN(100_000))
		}
		if w.random.IntN(2) == 0 {
			got, err := w.do(request{op: opGet, key: write.key}, timeout)
			if err != nil {
				return false
			}
			write.op = opSwap
			for _, read := range got.pairs {
				write.revision = read.Revision
			}
		}
		_, err := w.do(write, timeout)
		return err == nil
	})
}

// transfer moves an amount between two accounts. A missing account has 0, and so has the sum of all.
func (w *worker) transfer() bool {
	balance := func(value string) int {
		number, err := strconv.Atoi(strings.Split(value, ",")[0])
		if err != nil && value != "" {
			w.report("transaction", "an account has the value %q", value)
		}
		return number
	}
	order, amount, id := w.random.Perm(accounts), 1+w.random.IntN(100), w.unique()
	isCommitted := w.attempt("transact", "", func() error {
		return w.store.transact(func(get func(string) string, put func(string, string)) {
			for i, change := range []int{-amount, amount} {
				key := fmt.Sprint("app/account/", order[i])
				put(key, fmt.Sprintf("%d,%s", balance(get(key))+change, id))
			}
		}, usualTimeout)
	})
	got, err := w.do(request{op: opList, key: "app/account/"}, usualTimeout)
	sum := 0
	for _, account := range got.pairs {
		sum += balance(account.Value)
	}
	if sum != 0 {
		w.report("transaction", "the accounts add up to %d at revision %d", sum, got.revision)
	}
	return isCommitted && err == nil
}

// useLease attaches a key to a lease and renews it. Then it revokes the lease or waits for its expiry.
func (w *worker) useLease() bool {
	validUntil := now() + leaseTTL
	granted, err := w.do(request{op: opGrant, ttl: leaseTTL}, usualTimeout)
	if err != nil {
		return false
	}
	key := "app/leased/" + w.unique()
	do := func(op string) (response, error) {
		return w.do(request{op: op, key: key, lease: granted.lease}, usualTimeout)
	}
	// Returns false if the request failed or the lease is gone.
	use := func(op string) bool {
		_, err := do(op)
		if status.Code(err) == codes.NotFound && now() < validUntil {
			w.report("lease", "%s finds no lease %.1f s before its expiry", op, validUntil-now())
		}
		return err == nil
	}
	if !use(opPut) {
		return false
	}
	if began := now(); use(opRenew) {
		validUntil = began + leaseTTL
	}
	isRevoked := false
	if w.random.IntN(15) > 0 {
		if _, err = do(opRevoke); err != nil {
			return false
		}
		isRevoked = true
		if _, err = do(opRenew); err == nil {
			w.report("lease", "a revoked lease was renewed")
		}
	}
	for {
		got, err := do(opGet)
		if err == nil && len(got.pairs) == 0 {
			if !isRevoked && now() < validUntil {
				w.report("lease", "%s was deleted %.1f s before its expiry", key, validUntil-now())
			}
			return true
		}
		if err == nil && isRevoked {
			w.report("lease", "%s outlives its revoked lease", key)
		}
		if !sleep(w.ctx, 250*time.Millisecond) {
			return false
		}
	}
}

func (w *worker) useLocks(ttl int64) {
	var current session
	isReleased := map[string]bool{} // by the key of a claim; false for good once an outcome is unknown
	heldAt := map[string]int64{}    // a revision at which the claim existed, or 0
	w.repeat(1000, func() bool {
		if current != nil && current.isLost() {
			if ttl == longSessionTTL {
				w.report("session", "a session of %d s was lost", ttl)
			}
			current.close()
			current = nil
		}
		if current == nil && !w.attempt("session", "", func() (err error) { current, err = w.store.openSession(ttl); return }) {
			current = nil
			return false
		}
		// The name changes every second, so a claim that a failed call leaves behind blocks only a few rounds.
		name := fmt.Sprint("app/lock/", int64(now()))
		key := fmt.Sprintf("%s/%x", name, current.lease())
		if was, isUsed := isReleased[key]; isUsed && !was {
			return false // a late request of the failed call could delete the new claim
		}
		isReleased[key], heldAt[key] = w.holdLock(current, name)
		got, _ := w.do(request{op: opList, key: "app/lock/"}, usualTimeout)
		for _, claimed := range got.pairs {
			if isReleased[claimed.Key] && (claimed.Revision <= heldAt[claimed.Key] || !w.removesLateKey(claimed)) {
				isReleased[claimed.Key] = false
				w.report("lock", "%s exists after its release", claimed.Key)
			}
		}
		return isReleased[key]
	})
	if current != nil {
		current.close()
	}
}

// removesLateKey waits for the deletion of a lock key that was created after its release. The library repeats a stalled
// request at another member, so the first attempt can still apply; its session then deletes the key. clientv3 makes one attempt.
func (w *worker) removesLateKey(late pair) bool {
	if _, repeats := w.store.(library); !repeats {
		return false
	}
	for reads := 0; reads < lateKeyReads; {
		if !sleep(w.ctx, 100*time.Millisecond) {
			return true
		}
		if got, err := w.do(request{op: opList, key: "app/lock/"}, usualTimeout); err == nil {
			if !slices.Contains(got.pairs, late) {
				return true
			}
			reads++
		}
	}
	return false
}

// holdLock writes twice under a lock. It returns true if it has acquired and released it, and a revision at which it held it, or 0.
func (w *worker) holdLock(current session, name string) (bool, int64) {
	var held claim
	if !w.attempt("lock", name, func() (err error) { held, err = current.lock(name, usualTimeout); return }) {
		return false, 0
	}
	write := func() response {
		got, _ := w.do(request{op: opGuard, guard: held.key, key: "app/guarded", value: w.unique()}, usualTimeout)
		return got
	}
	began, first := now(), write()
	time.Sleep(20 * time.Millisecond)
	if last := write(); first.succeeded && last.succeeded {
		w.emit(record{Op: "held", Call: began, Key: name, Compared: first.revision, Revision: last.revision}, nil)
	}
	return w.attempt("release", name, func() error { return held.release(usualTimeout) }), first.revision
}

// useWatches watches all keys of the workloads. A watch continues the previous one, or begins at the present.
func (w *worker) useWatches(lifetime time.Duration) {
	var next int64
	for sleep(w.ctx, 200*time.Millisecond) {
		if w.random.IntN(2) == 0 {
			next = 0
		}
		began := now()
		w.emit(record{Op: "watch", Call: began, Compared: next}, nil)
		ctx, cancel := context.WithTimeout(w.ctx, lifetime)
		err := w.store.watch(ctx, "app/", next, func(got response) {
			w.emit(record{Op: "events", Call: began, Revision: got.revision, Pairs: got.pairs}, nil)
			for _, event := range got.pairs {
				next = event.Revision + 1
			}
		})
		cancel()
		w.emit(record{Op: "watched", Call: began}, err)
	}
}
