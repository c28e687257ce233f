//go:build !grpc164

// The probe's large store, which it uses as Kubernetes does: paginated lists, conditional updates and compactions.

package main

import (
	"context"
	"crypto/rand"
	"flag"
	"fmt"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	objectPrefix = probePrefix + "objects/" // sorts after the other keys
	objectBatch  = 100
	listLimit    = 500
	// Compactions delete only these revisions, which precede the watches. Kubernetes keeps five minutes.
	historyRevisions = 24
)

var storeBytes = flag.Int("store", 0, "availability: bytes of objects that are listed, updated and compacted")

// etcd.c reads small values on its event loop, and large ones on other threads.
var objectSizes = [...]int{500, 3900}

// A periodicCall is repeated during the measurement. n counts from 0.
type periodicCall struct {
	name     string
	interval time.Duration // a multiple of probeInterval
	call     func(ctx context.Context, n int) error
}

func objectKey(size, number int) string {
	return fmt.Sprintf("%s%d/%07d", objectPrefix, size, number)
}

func putObject(size, number int) clientv3.Op {
	value := make([]byte, size)
	rand.Read(value)
	return clientv3.OpPut(objectKey(size, number), string(value))
}

func writeObjects(client *clientv3.Client, size, first int) (revision int64) {
	puts := make([]clientv3.Op, objectBatch)
	for i := range puts {
		puts[i] = putObject(size, first+i)
	}
	return insist(func(ctx context.Context) (*clientv3.TxnResponse, error) {
		return client.Txn(ctx).Then(puts...).Commit()
	}).Header.Revision
}

// loadStore writes the objects, and adds the calls that use them to the measurement.
func (p *probe) loadStore() {
	client := p.client(p.endpoints...)
	count := max(*storeBytes/(objectSizes[0]+objectSizes[1]), 2*listLimit) // of each size
	for first := 0; first < count; first += objectBatch {
		together(len(objectSizes), func(i int) { writeObjects(client, objectSizes[i], first) })
	}
	choose := func(n int) (size, number int) { return objectSizes[n%2], n * 7919 % (count - listLimit) }
	var history []int64
	for n := range historyRevisions {
		size, first := choose(n)
		history = append(history, writeObjects(client, size, first))
	}
	p.periodic = []periodicCall{
		{"list", 200 * time.Millisecond, func(ctx context.Context, n int) error {
			page, err := client.Get(ctx, objectKey(choose(n)), clientv3.WithRange(clientv3.GetPrefixRangeEnd(objectPrefix)),
				clientv3.WithLimit(listLimit))
			if err == nil && len(page.Kvs) != listLimit {
				p.locked(func() { p.report.Wrong["incomplete list"]++ })
			}
			return err
		}},
		{"update", 100 * time.Millisecond, func(ctx context.Context, n int) error {
			size, number := choose(n)
			exists := clientv3.Compare(clientv3.ModRevision(objectKey(size, number)), ">", 0)
			_, err := client.Txn(ctx).If(exists).Then(putObject(size, number)).Commit()
			return err
		}},
		{"compact", 5 * time.Second, func(ctx context.Context, n int) error {
			_, err := client.Compact(ctx, history[min(n, len(history)-1)])
			return err
		}},
	}
}
