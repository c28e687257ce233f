// The clients of the soak test (test/e2e/soak), and its linearizability check.
//
//	soak run [flags]   runs all workloads until standard input ends, and prints their history as JSON lines
//	soak check         reads the operations on registers, and prints each key whose history is not linearizable
package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"sync"
	"time"
)

func main() {
	switch {
	case len(os.Args) > 1 && os.Args[1] == "run":
		run(os.Args[2:])
	case len(os.Args) == 2 && os.Args[1] == "check":
		must(checkRegisters(os.Stdin, os.Stdout))
	default:
		must(fmt.Errorf("usage: soak run [flags] | soak check"))
	}
}

func must(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(2)
	}
}

func run(arguments []string) {
	var options settings
	flags := flag.NewFlagSet("run", flag.ExitOnError)
	flags.StringVar(&options.endpoints, "endpoints", "", "comma-separated URLs")
	flags.StringVar(&options.user, "user", "", "name:password")
	flags.StringVar(&options.cacert, "cacert", "", "CA file")
	flags.StringVar(&options.cert, "cert", "", "certificate file")
	flags.StringVar(&options.key, "key", "", "key file")
	name := flags.String("name", "", "prefix of the written values, unique among all processes")
	usesLibrary := flags.Bool("library", false, "use libetcdclient instead of clientv3")
	seed := flags.Uint64("seed", 1, "seed of the workloads")
	must(flags.Parse(arguments))

	ctx, stop := context.WithCancel(context.Background())
	go func() {
		_, err := io.Copy(io.Discard, os.Stdin)
		must(err)
		stop()
	}()
	open := openClientv3
	if *usesLibrary {
		open = openLibrary
	}
	client, err := open(options)
	for ; err != nil; client, err = open(options) {
		emit(record{Worker: "main", Op: "open", Call: now()}, err)
		if !sleep(ctx, 200*time.Millisecond) {
			return
		}
	}
	var workers sync.WaitGroup
	for i, load := range workloads {
		w := &worker{ctx: ctx, store: client, process: *name, name: load.name, random: rand.New(rand.NewPCG(*seed, uint64(i)))}
		w.emit(record{Op: "start", Call: now()}, nil)
		workers.Go(func() { load.run(w) })
	}
	workers.Wait()
	client.close()
}

// sleep returns false if the context has ended.
func sleep(ctx context.Context, duration time.Duration) bool {
	select {
	case <-ctx.Done():
	case <-time.After(duration):
	}
	return ctx.Err() == nil
}
