// Command careless sends random well-formed requests of every method, and abandons them at random moments. It judges no
// response: test/e2e/overload/careless_test.py watches the servers. When its input closes, it prints its counts as JSON.
package main

import (
	"encoding/json"
	"io"
	"log"
	"math/rand/v2"
	"os"
	"runtime/debug"
	"strings"
	"sync"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
)

const sessionCount = 16

// method is a row of methods.def.
type method struct {
	Path, JSONPath string
	Request        string // the full name of the message, in lower case
	IsBidi         bool
	Weight         int
	descriptor     protoreflect.MessageDescriptor
}

// plan is read from the file that the command line names.
var plan struct {
	Seed        uint64
	IsHeavy     bool     // favors large values and floods, which keeps memory near its limit
	Members     []string // host:port
	Proxy       string
	PeerURLs    []string // the only ones that requests may name, because members connect to them
	Descriptors []byte   // a FileDescriptorSet
	Methods     []*method
}

// weighted has each method as often as its weight.
var weighted []*method

var (
	countsLock sync.Mutex
	counts     = map[string]map[string]int{"sent": {}, "ok": {}, "errors": {}}
)

func count(table string, names ...string) {
	countsLock.Lock()
	defer countsLock.Unlock()
	for _, name := range names {
		counts[table][name]++
	}
}

func hasSucceeded(m *method) bool {
	countsLock.Lock()
	defer countsLock.Unlock()
	return counts["ok"][m.Path] > 0
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func readPlan(path string) {
	text, err := os.ReadFile(path)
	check(err)
	check(json.Unmarshal(text, &plan))
	var set descriptorpb.FileDescriptorSet
	check(proto.Unmarshal(plan.Descriptors, &set))
	files, err := protodesc.NewFiles(&set)
	check(err)
	messages := map[string]protoreflect.MessageDescriptor{}
	for file := range files.RangeFiles {
		for i := range file.Messages().Len() {
			message := file.Messages().Get(i)
			messages[strings.ToLower(string(message.FullName()))] = message
		}
	}
	for _, m := range plan.Methods {
		if m.descriptor = messages[m.Request]; m.descriptor == nil {
			log.Fatalf("%s: no message %s", m.Path, m.Request)
		}
		for range m.Weight {
			weighted = append(weighted, m)
		}
	}
}

func main() {
	debug.SetGCPercent(400) // leaves more CPU time to the servers
	readPlan(os.Args[1])
	seeds := &generator{Rand: rand.New(rand.NewPCG(plan.Seed, 0))}
	repeat := func(work func(*generator)) {
		own := seeds.fork()
		go func() {
			for {
				work(own.fork())
			}
		}()
	}
	repeat(repair)
	repeat(callUnsuccessful)
	repeat(loadAndDelete)
	repeat(loadAndDelete) // One of them may be waiting for a paused member.
	for range sessionCount {
		repeat(runSession)
	}
	io.Copy(io.Discard, os.Stdin)
	countsLock.Lock()
	check(json.NewEncoder(os.Stdout).Encode(counts))
}
