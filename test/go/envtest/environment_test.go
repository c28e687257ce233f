// A test suite as a Kubernetes operator has it: it starts controller-runtime's envtest, and uses the API server.
// KUBEBUILDER_ASSETS and TEST_ASSET_ETCD select the programs, and the file that REPORT names receives the measurements.
package envtest_test

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"log"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/kubernetes"
	"sigs.k8s.io/controller-runtime/pkg/envtest"
)

const objects = 1000

func must[T any](value T, err error) T {
	if err != nil {
		// A panic, unlike log.Fatal, runs the deferred call that stops the servers.
		log.Panic(err)
	}
	return value
}

// exercise creates the ConfigMaps, and checks that a watch and a list return all of them.
func exercise(clients *kubernetes.Clientset) {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	namespace := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "test"}}
	must(clients.CoreV1().Namespaces().Create(ctx, namespace, metav1.CreateOptions{}))
	maps := clients.CoreV1().ConfigMaps(namespace.Name)
	watcher := must(maps.Watch(ctx, metav1.ListOptions{}))
	defer watcher.Stop()
	for i := range objects {
		object := &corev1.ConfigMap{
			ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprint("map-", i)},
			Data:       map[string]string{"value": strings.Repeat("x", 1024)},
		}
		must(maps.Create(ctx, object, metav1.CreateOptions{}))
		event := <-watcher.ResultChan()
		if event.Type != watch.Added || event.Object.(*corev1.ConfigMap).Name != object.Name {
			log.Panicf("the watch returned %v instead of the creation of %s", event, object.Name)
		}
	}
	if listed := len(must(maps.List(ctx, metav1.ListOptions{})).Items); listed != objects {
		log.Panicf("listed %d of %d objects", listed, objects)
	}
}

// inspect reads etcd's metrics. Only etcd.c has series that begin with "etcdc_".
func inspect(url string) (residentBytes float64, isEtcdC bool) {
	response := must(http.Get(url + "/metrics"))
	defer response.Body.Close()
	for lines := bufio.NewScanner(response.Body); lines.Scan(); {
		isEtcdC = isEtcdC || strings.HasPrefix(lines.Text(), "etcdc_")
		if value, found := strings.CutPrefix(lines.Text(), "process_resident_memory_bytes "); found {
			must(fmt.Sscan(value, &residentBytes))
		}
	}
	return residentBytes, isEtcdC
}

// etcdStartTime measures a start of etcd alone, with envtest's flags and readiness check.
func etcdStartTime() time.Duration {
	etcd := &envtest.Etcd{Path: os.Getenv("TEST_ASSET_ETCD")}
	began := time.Now()
	must(0, etcd.Start())
	took := time.Since(began)
	must(0, etcd.Stop())
	return took
}

func TestEnvironment(*testing.T) {
	etcdStart := etcdStartTime()
	environment := &envtest.Environment{ControlPlaneStartTimeout: 5 * time.Minute}
	began := time.Now()
	config := must(environment.Start())
	start := time.Since(began)
	defer func() { must(0, environment.Stop()) }()

	exercise(must(kubernetes.NewForConfig(config)))
	residentBytes, isEtcdC := inspect(environment.ControlPlane.Etcd.URL.String())
	report := must(json.Marshal(map[string]any{
		"is_etcd_c":            isEtcdC,
		"etcd_start_ms":        etcdStart.Milliseconds(),
		"environment_start_ms": start.Milliseconds(),
		"etcd_resident_mib":    residentBytes / (1 << 20),
	}))
	must(0, os.WriteFile(os.Getenv("REPORT"), report, 0o644))
}
