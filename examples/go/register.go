package main

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

// docs:begin

func runRegister(ctx context.Context, client *clientv3.Client, args []string) error {
	prefix, address := args[0], args[1]
	ctx, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
	defer stop()
	context.AfterFunc(ctx, stop) // A second signal terminates a program that waits for the cluster.
	return withSession(ctx, client, func(ctx context.Context, session *concurrency.Session) error {
		key := fmt.Sprintf("%s%x", prefix, session.Lease())
		_, err := retry(ctx, client, clientv3.OpPut(key, address, clientv3.WithLease(session.Lease())))
		if err != nil {
			return err
		}
		addresses, err := discover(ctx, client, prefix)
		if err != nil {
			return err
		}
		fmt.Println("registered; instances:", strings.Join(addresses, " "))
		<-ctx.Done()
		return ctx.Err()
	})
}

func discover(ctx context.Context, client *clientv3.Client, prefix string) ([]string, error) {
	resp, err := retry(ctx, client, clientv3.OpGet(prefix, clientv3.WithPrefix()))
	if err != nil {
		return nil, err
	}
	var addresses []string
	for _, kv := range resp.Get().Kvs {
		addresses = append(addresses, string(kv.Value))
	}
	slices.Sort(addresses)
	return slices.Compact(addresses), nil
}

// docs:end
