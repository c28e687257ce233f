// The driver of clientv3 for `make parity`. test/e2e/soak/parity_clients.py defines the protocol, and builds it with
// three releases.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

var sessions sync.Map

func number(text string) int64 {
	value, _ := strconv.ParseInt(text, 10, 64)
	return value
}

func open(name, endpoints, password, attempts string) error {
	config := clientv3.Config{Endpoints: strings.Split(endpoints, ","), DialTimeout: 20 * time.Second}
	if password != "-" {
		config.Username, config.Password = "root", password
	}
	// Older releases lack this field.
	if err := json.Unmarshal([]byte(`{"max-unary-retries":`+attempts+"}"), &config); err != nil {
		return err
	}
	client, err := clientv3.New(config)
	sessions.Store(name, client)
	return err
}

func watch(id string, client *clientv3.Client, key string, start int64, isLikeKubernetes bool) error {
	ctx, options := context.Background(), []clientv3.OpOption{clientv3.WithRev(start)}
	if isLikeKubernetes {
		ctx, options = clientv3.WithRequireLeader(ctx), append(options, clientv3.WithProgressNotify(), clientv3.WithPrevKV())
	}
	responses := client.Watch(ctx, key, options...)
	fmt.Println(id, "created")
	for response := range responses {
		if response.Err() != nil {
			return response.Err()
		}
		if len(response.Events) == 0 && !isLikeKubernetes {
			fmt.Println(id, "empty")
		}
		for _, event := range response.Events {
			fmt.Println(id, "event", event.Kv.Version)
		}
	}
	return fmt.Errorf("closed")
}

func run(id, verb, name string, words []string) (int64, error) {
	if verb == "open" {
		return 0, open(name, words[0], words[1], words[2])
	}
	session, _ := sessions.Load(name)
	client := session.(*clientv3.Client)
	ctx, cancel := context.WithTimeout(context.Background(), time.Duration(number(os.Args[1]))*time.Second)
	defer cancel()
	switch verb {
	case "put":
		_, err := client.Put(ctx, words[0], strings.Repeat("v", int(number(words[1]))))
		return 0, err
	case "get":
		var options []clientv3.OpOption
		if words[1] == "serializable" {
			options = append(options, clientv3.WithSerializable())
		}
		response, err := client.Get(ctx, words[0], options...)
		if err != nil || len(response.Kvs) == 0 {
			return 0, err
		}
		return response.Kvs[0].Version, nil
	case "watch":
		return 0, watch(id, client, words[0], number(words[1]), words[2] == "kubernetes")
	}
	lease, err := client.Grant(ctx, number(words[0]))
	if err != nil {
		return 0, err
	}
	renewals, err := client.KeepAlive(context.Background(), lease.ID)
	go func() {
		for range renewals {
		}
		fmt.Println(id, "abandoned", int64(lease.ID))
	}()
	return int64(lease.ID), err
}

func main() {
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		words := strings.Fields(lines.Text())
		go func() {
			if value, err := run(words[0], words[1], words[2], words[3:]); err != nil {
				fmt.Println(words[0], "error", strings.ReplaceAll(err.Error(), "\n", " "))
			} else {
				fmt.Println(words[0], "ok", value)
			}
		}()
	}
}
