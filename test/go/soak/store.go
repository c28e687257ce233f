package main

import (
	"context"
	"time"
)

// store is what the workloads need of a client. Its errors are gRPC statuses.
type store interface {
	do(request request, timeout time.Duration) (response, error)
	// transact runs the body in software transactional memory.
	transact(body func(get func(key string) string, put func(key, value string)), timeout time.Duration) error
	// watch delivers the events of a prefix from a revision, or from now if that is 0. The first delivery has no
	// events, and confirms the creation. It returns nil if the context ended it.
	watch(ctx context.Context, prefix string, from int64, deliver func(response)) error
	openSession(ttl int64) (session, error)
	close()
}

type session interface {
	lock(name string, timeout time.Duration) (claim, error)
	lease() int64
	isLost() bool
	close()
}

// claim is a held lock.
type claim struct {
	key     string
	release func(timeout time.Duration) error
}

type settings struct{ endpoints, user, cacert, cert, key string }

const (
	opGet    = "get"
	opList   = "list"
	opPut    = "put"
	opSwap   = "swap"  // put if the key's mod revision is `revision`, else get
	opGuard  = "guard" // put if the key `guard` exists, else get
	opGrant  = "grant"
	opRenew  = "renew"
	opRevoke = "revoke"
)

type request struct {
	op, key, value, guard string
	revision, lease, ttl  int64
}

type response struct {
	revision, lease int64
	succeeded       bool
	pairs           []pair
}

// pair is a key that was read, or an event. A deletion has version 0.
type pair struct {
	Key      string `json:"key"`
	Value    string `json:"value"` // without its padding
	Revision int64  `json:"revision"`
	Version  int64  `json:"version"`
}
