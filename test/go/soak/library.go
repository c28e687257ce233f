package main

/*
#cgo LDFLAGS: -letcdclient
#include <etcdclient.h>
#include <stdlib.h>

extern int runBody(struct etcd_stm *stm, void *ctx);

// cgo cannot reach the members of anonymous unions.
static inline struct etcd_op with_lease(struct etcd_op op, int64_t lease)
{
    op.lease = lease;
    return op;
}
*/
import "C"

import (
	"context"
	"runtime/cgo"
	"time"
	"unsafe"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// library is the store of libetcdclient, with its default settings.
type library struct{ client *C.struct_etcd_client }

// call owns the C copies of the arguments of one call, and its error.
type call struct {
	copies  []*C.char
	failure *C.struct_etcd_error
}

func newCall() *call { return &call{failure: new(C.struct_etcd_error)} }

func (c *call) text(value string) *C.char {
	c.copies = append(c.copies, C.CString(value))
	return c.copies[len(c.copies)-1]
}

func (c *call) slice(value string) C.struct_etcd_slice { return C.etcd_str(c.text(value)) }

// end frees the copies, and converts the code that the library has returned.
func (c *call) end(code C.int) error {
	for _, text := range c.copies {
		C.free(unsafe.Pointer(text))
	}
	c.copies = nil
	return status.Error(codes.Code(code), C.GoString(&c.failure.text[0]))
}

func limit(timeout time.Duration) *C.struct_etcd_limits {
	return new(C.etcd_limit(C.uint32_t(timeout.Milliseconds()), nil))
}

func goString(slice C.struct_etcd_slice) string {
	return C.GoStringN((*C.char)(slice.data), C.int(slice.len))
}

func libraryPair(kv *C.struct_etcd_kv) pair {
	return pair{goString(kv.key), unpadded(goString(kv.value)), int64(kv.mod_revision), int64(kv.version)}
}

func openLibrary(options settings) (store, error) {
	c, config := newCall(), C.etcd_config_new()
	defer C.etcd_config_free(&config)
	for name, value := range map[string]string{"endpoints": options.endpoints, "user": options.user, "cacert": options.cacert,
		"cert": options.cert, "key": options.key} {
		if value != "" {
			must(c.end(C.etcd_config_set(config, c.text(name), c.text(value), c.failure)))
		}
	}
	var opened library
	err := c.end(C.etcd_open_config(config, &opened.client, c.failure))
	return opened, err
}

// operation translates a request. A conditional one is built in `txn`.
func (c *call) operation(r request, txn *C.struct_etcd_txn) C.struct_etcd_op {
	lease := C.int64_t(r.lease)
	get := C.etcd_op_get(c.slice(r.key))
	put := C.with_lease(C.etcd_op_put(get.key, c.slice(r.value)), lease)
	putIf := func(condition C.struct_etcd_compare) C.struct_etcd_op {
		C.etcd_txn_if(txn, &condition)
		C.etcd_txn_then(txn, &put)
		C.etcd_txn_else(txn, &get)
		return C.etcd_op_txn(txn)
	}
	switch r.op {
	case opGet:
		return get
	case opList:
		get.flags = C.ETCD_PREFIX
		return get
	case opPut:
		return put
	case opSwap:
		return putIf(C.struct_etcd_compare{target: C.ETCD_MOD, relation: C.ETCD_EQUAL, key: get.key, number: C.int64_t(r.revision)})
	case opGuard:
		return putIf(C.struct_etcd_compare{target: C.ETCD_CREATE, relation: C.ETCD_GREATER, key: c.slice(r.guard)})
	case opGrant:
		return C.etcd_op_lease_grant(C.int64_t(r.ttl))
	case opRenew:
		return C.etcd_op_lease(C.ETCD_LEASE_RENEW, lease)
	case opRevoke:
		return C.etcd_op_lease(C.ETCD_LEASE_REVOKE, lease)
	}
	panic(r.op)
}

func (l library) do(r request, timeout time.Duration) (response, error) {
	c, txn := newCall(), C.etcd_txn_new()
	defer C.etcd_txn_free(&txn)
	op := c.operation(r, txn)
	var result *C.struct_etcd_result
	if err := c.end(C.etcd_do_with(l.client, &op, limit(timeout), &result, c.failure)); err != nil {
		return response{}, err
	}
	defer C.etcd_result_free(&result)
	got := response{revision: int64(result.revision), lease: int64(result.lease), succeeded: bool(result.succeeded) || r.op == opPut}
	read := result
	if result.response_count > 0 {
		read = result.responses
	}
	for _, kv := range unsafe.Slice(read.kvs, read.kv_count) {
		got.pairs = append(got.pairs, libraryPair(&kv))
	}
	return got, nil
}

//export runBody
func runBody(stm *C.struct_etcd_stm, ctx unsafe.Pointer) C.int {
	(*cgo.Handle)(ctx).Value().(func(*C.struct_etcd_stm))(stm)
	return C.ETCD_OK
}

func (l library) transact(body func(func(string) string, func(string, string)), timeout time.Duration) error {
	c := newCall()
	handle := cgo.NewHandle(func(stm *C.struct_etcd_stm) {
		body(func(key string) string { return goString(C.etcd_stm_get(stm, c.slice(key))) },
			func(key, value string) { C.etcd_stm_put(stm, c.slice(key), c.slice(value), 0) })
	})
	defer handle.Delete()
	return c.end(C.etcd_stm_with(l.client, C.ETCD_SERIALIZABLE_SNAPSHOT, (*C.etcd_stm_fn)(C.runBody), unsafe.Pointer(&handle),
		limit(timeout), nil, c.failure))
}

func (l library) watch(ctx context.Context, prefix string, from int64, deliver func(response)) error {
	c := newCall()
	options := C.struct_etcd_watch_options{key: c.slice(prefix), start_revision: C.int64_t(from),
		flags: C.ETCD_WATCH_PREFIX | C.ETCD_WATCH_CREATED}
	watch := C.etcd_watch_open(l.client, &options, nil, nil)
	defer C.etcd_watch_close(&watch)
	for ctx.Err() == nil {
		var got *C.struct_etcd_watch_response
		began := time.Now()
		code := C.etcd_watch_next(watch, 200, &got, nil, c.failure)
		// A watch that a timeout has ended returns the same code as an idle one, but at once.
		if code == C.ETCD_DEADLINE_EXCEEDED && time.Since(began) > 100*time.Millisecond {
			continue
		}
		if code != C.ETCD_OK {
			return c.end(code)
		}
		events := response{revision: int64(got.revision)}
		for _, event := range unsafe.Slice(got.events, got.event_count) {
			events.pairs = append(events.pairs, libraryPair(&event.kv))
		}
		deliver(events)
	}
	return c.end(C.ETCD_OK)
}

func (l library) close() { C.etcd_close(&l.client) }

type librarySession struct{ session *C.struct_etcd_session }

func (l library) openSession(ttl int64) (session, error) {
	c := newCall()
	var opened librarySession
	err := c.end(C.etcd_session_open(l.client, C.int64_t(ttl), nil, nil, &opened.session, c.failure))
	return opened, err
}

func (s librarySession) lock(name string, timeout time.Duration) (claim, error) {
	c := newCall()
	var held *C.struct_etcd_claim
	if err := c.end(C.etcd_lock(s.session, c.slice(name), C.uint32_t(timeout.Milliseconds()), &held, c.failure)); err != nil {
		return claim{}, err
	}
	return claim{goString(C.etcd_claim_key(held)), func(timeout time.Duration) error {
		return c.end(C.etcd_release_with(&held, limit(timeout), c.failure))
	}}, nil
}

func (s librarySession) lease() int64 { return int64(C.etcd_session_lease(s.session)) }
func (s librarySession) isLost() bool { return bool(C.etcd_session_is_lost(s.session)) }
func (s librarySession) close()       { C.etcd_session_close(&s.session) }
