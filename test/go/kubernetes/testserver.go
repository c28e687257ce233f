// Package testserver takes the place of the one in k8s.io/apiserver/pkg/storage/etcd3: the storage tests of Kubernetes
// then get the server that ETCD_BINARY names instead of an embedded one. See test/e2e/compatibility/kubernetes_test.py.
package testserver

import (
	"context"
	"net"
	"net/url"
	"os"
	"os/exec"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/kubernetes"
	"go.etcd.io/etcd/server/v3/embed"
	storagetesting "k8s.io/apiserver/pkg/storage/testing"
)

// T is the part of testing.TB that this package uses. Kubernetes' test helpers refer to it by this name.
type T interface {
	Cleanup(func())
	Fatal(...any)
	Helper()
	TempDir() string
}

// Tests run side by side: each has its port before the next one looks for a free one.
var starting sync.Mutex

func freeURL(t T) url.URL {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	return url.URL{Scheme: "http", Host: listener.Addr().String()}
}

func newConfig(t T) *embed.Config {
	config := embed.NewConfig()
	client, peer := freeURL(t), freeURL(t)
	config.Dir = t.TempDir()
	config.ListenClientUrls, config.AdvertiseClientUrls = []url.URL{client}, []url.URL{client}
	config.ListenPeerUrls, config.AdvertisePeerUrls = []url.URL{peer}, []url.URL{peer}
	return config
}

// The settings that the tests change, as flags.
func arguments(config *embed.Config) []string {
	client, peer := config.ListenClientUrls[0].String(), config.ListenPeerUrls[0].String()
	arguments := []string{"--data-dir", config.Dir, "--unsafe-no-fsync", "--log-level", "error",
		"--listen-client-urls", client, "--advertise-client-urls", client,
		"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer, "--initial-cluster", "default=" + peer}
	if tls := config.ClientTLSInfo; tls.CertFile != "" {
		arguments = append(arguments, "--cert-file", tls.CertFile, "--key-file", tls.KeyFile,
			"--trusted-ca-file", tls.TrustedCAFile)
	}
	if interval := config.WatchProgressNotifyInterval; interval != 0 {
		arguments = append(arguments, "--watch-progress-notify-interval", interval.String())
	}
	return arguments
}

func waitFor(t T, address string) {
	for end := time.Now().Add(20 * time.Second); time.Now().Before(end); time.Sleep(5 * time.Millisecond) {
		if connection, err := net.Dial("tcp", address); err == nil {
			connection.Close()
			return
		}
	}
	t.Fatal("the server does not listen on " + address)
}

// RunEtcd starts a server for one test, and gives a client that counts its requests, as some tests ask for.
func RunEtcd(t T, adjustments ...func(*embed.Config)) *kubernetes.Client {
	t.Helper()
	starting.Lock()
	defer starting.Unlock()
	config := newConfig(t)
	for _, adjust := range adjustments {
		adjust(config)
	}
	server := exec.Command(os.Getenv("ETCD_BINARY"), arguments(config)...)
	server.Stderr = os.Stderr
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		server.Process.Kill()
		server.Wait()
	})
	waitFor(t, config.ListenClientUrls[0].Host)
	tls, err := config.ClientTLSInfo.ClientConfig()
	if err != nil {
		t.Fatal(err)
	}
	client, err := kubernetes.New(clientv3.Config{
		TLS: tls, Endpoints: []string{config.ListenClientUrls[0].String()}, DialTimeout: 10 * time.Second})
	if err != nil {
		t.Fatal(err)
	}
	// The port opens before the member serves, and TestCompact gives its first request only 100 ms.
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	if _, err := client.KV.Get(ctx, "ready"); err != nil {
		t.Fatal(err)
	}
	recorder := storagetesting.NewKubernetesRecorder(client.Kubernetes)
	client.KV = storagetesting.NewKVRecorder(client.KV, recorder)
	client.Kubernetes = recorder
	return client
}
