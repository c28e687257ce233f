package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	clientv3 "go.etcd.io/etcd/client/v3"
)

func init() {
	cases["idle"] = loadCase{"connections with one watch each; prints `ready`, and keeps them until its input ends", runIdle}
}

func runIdle(s *settings) error {
	clients, err := s.connect(or(s.connections, 1000))
	if err != nil {
		return err
	}
	defer closeAll(clients)
	for i, client := range clients {
		watch := client.Watch(context.Background(), fmt.Sprintf("load/idle/%d", i), clientv3.WithCreatedNotify())
		if created := <-watch; !created.Created {
			return errors.Join(errors.New("the watch was not created"), created.Err())
		}
	}
	fmt.Println("ready")
	_, err = io.Copy(io.Discard, os.Stdin)
	return err
}
