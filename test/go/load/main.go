// Command load makes calls to an etcd with Go's clientv3 as fast as they are answered, and prints a
// line of JSON for each kind of call: how many, how many failed and with which error, and how long
// they took.
//
//	load -endpoints 127.0.0.1:2379 -seconds 3 get keepalive watch
//
// `load -help` lists the cases. Ends with 1 when a case could not be prepared; calls that fail are a
// result, not a failure. tools/go-load builds it and prints its path.
package main

import (
	"context"
	"crypto/tls"
	"flag"
	"fmt"
	"net"
	"os"
	"sort"
	"strings"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
)

// settings are what the command line says. What is 0 or empty is chosen by the case.
type settings struct {
	endpoints   []string
	seconds     float64
	timeout     time.Duration // of each call
	connections int           // each is a clientv3.Client of its own
	workers     int           // goroutines that share a connection
	rows        int           // that a large read returns
	size        int           // bytes of a value
	users       int           // that clients log in as
	user        string
	password    string
	tls         *tls.Config
}

type loadCase struct {
	what string
	run  func(*settings) error
}

// cases are filled by init functions, because some need a newer clientv3 than others.
var cases = map[string]loadCase{}

// or returns the first number that the command line or the case has chosen.
func or(chosen, usual int) int {
	if chosen > 0 {
		return chosen
	}
	return usual
}

// dials counts connections, of all clients: clientv3 makes a new one and the call again, without a word, when a
// server has closed the old one.
var dials atomic.Int64

func dial(ctx context.Context, address string) (net.Conn, error) {
	dials.Add(1)
	return (&net.Dialer{}).DialContext(ctx, "tcp", address)
}

// config is for one more client with its own connection.
func (s *settings) config() clientv3.Config {
	return clientv3.Config{
		Endpoints:   s.endpoints,
		DialTimeout: s.timeout,
		Username:    s.user,
		Password:    s.password,
		TLS:         s.tls,
		Logger:      zap.NewNop(), // errors are counted
		DialOptions: []grpc.DialOption{grpc.WithContextDialer(dial)},
	}
}

// connect makes clients whose connections stand.
func (s *settings) connect(count int) ([]*clientv3.Client, error) {
	clients := make([]*clientv3.Client, count)
	for i := range clients {
		client, err := clientv3.New(s.config())
		if err != nil {
			return nil, err
		}
		ctx, cancel := s.call()
		_, err = client.Get(ctx, "load/none")
		cancel()
		if err != nil {
			return nil, err
		}
		clients[i] = client
	}
	return clients, nil
}

// call is the context of one call.
func (s *settings) call() (context.Context, context.CancelFunc) {
	if s.timeout == 0 {
		return context.WithCancel(context.Background())
	}
	return context.WithTimeout(context.Background(), s.timeout)
}

// end is when no further call begins.
func (s *settings) end() time.Time {
	return time.Now().Add(time.Duration(s.seconds * float64(time.Second)))
}

func closeAll(clients []*clientv3.Client) {
	for _, client := range clients {
		client.Close()
	}
}

func usage() {
	fmt.Fprintf(os.Stderr, "usage: load [flags] CASE...\n\ncases:\n")
	names := make([]string, 0, len(cases))
	for name := range cases {
		names = append(names, name)
	}
	sort.Strings(names)
	for _, name := range names {
		fmt.Fprintf(os.Stderr, "  %-12s %s\n", name, cases[name].what)
	}
	fmt.Fprintf(os.Stderr, "\nflags:\n")
	flag.PrintDefaults()
}

func fail(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "load:", err)
		os.Exit(1)
	}
}

func main() {
	var s settings
	var info transport.TLSInfo
	endpoints := flag.String("endpoints", "127.0.0.1:2379", "members, separated by commas")
	flag.Float64Var(&s.seconds, "seconds", 3, "how long each case makes calls")
	flag.DurationVar(&s.timeout, "timeout", 20*time.Second, "deadline of each call; 0 is none")
	flag.IntVar(&s.connections, "connections", 0, "clients with a connection each (default: the case's)")
	flag.IntVar(&s.workers, "workers", 0, "goroutines for each connection (default: the case's)")
	flag.IntVar(&s.rows, "rows", 1000, "keys that a large read returns")
	flag.IntVar(&s.size, "size", 256, "bytes of a value")
	flag.IntVar(&s.users, "users", 0, "users that the case login makes and logs in as (default: one for each client)")
	flag.StringVar(&s.user, "user", "", "log in as this user")
	flag.StringVar(&s.password, "password", "", "the user's password")
	flag.StringVar(&info.TrustedCAFile, "cacert", "", "use TLS, and trust this authority")
	flag.StringVar(&info.CertFile, "cert", "", "the client's certificate")
	flag.StringVar(&info.KeyFile, "key", "", "the key of the client's certificate")
	flag.IntVar(&serverPid, "pid", 0, "report the processor time of this process, the server, too")
	resume := flag.Bool("resume", false, "take up TLS sessions of earlier connections again")
	flag.Usage = usage
	flag.Parse()
	s.endpoints = strings.Split(*endpoints, ",")
	if !info.Empty() || info.TrustedCAFile != "" {
		config, err := info.ClientConfig()
		fail(err)
		if *resume {
			config.ClientSessionCache = tls.NewLRUClientSessionCache(0)
		}
		s.tls = config
	}
	if flag.NArg() == 0 {
		usage()
		os.Exit(2)
	}
	for _, name := range flag.Args() {
		if _, ok := cases[name]; !ok {
			fail(fmt.Errorf("there is no case %q", name))
		}
	}
	for _, name := range flag.Args() {
		fail(cases[name].run(&s))
	}
}
