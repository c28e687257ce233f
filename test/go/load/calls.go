package main

import (
	"encoding/json"
	"os"
	"regexp"
	"sort"
	"sync"
	"sync/atomic"
	"time"
)

// calls is what became of one kind of call. Goroutines add to it side by side.
type calls struct {
	caseName string
	name     string
	began    time.Time
	cpu      time.Duration // of the server until then
	dials    int64         // until then
	threads  []threadTimes // of each member until then
	objects  atomic.Int64  // returned by the calls

	mu     sync.Mutex
	took   []time.Duration // by calls that succeeded
	errors map[string]int
	failed int
}

// report is a line of the output. Times are those of calls that succeeded.
type report struct {
	Case      string         `json:"case"`
	Call      string         `json:"call"`
	Calls     int            `json:"calls"`
	Failed    int            `json:"failed"`
	Errors    map[string]int `json:"errors"`
	Seconds   float64        `json:"seconds"`
	MeanMs    float64        `json:"mean_ms"`
	MedianMs  float64        `json:"median_ms"`
	P99Ms     float64        `json:"p99_ms"`
	SlowestMs float64        `json:"slowest_ms"`
	Dials     int64          `json:"dials"`               // connections that were made while the calls were
	ServerMs  float64        `json:"server_ms,omitempty"` // processor time of -pid while the calls were made

	Objects   int64                `json:"objects,omitempty"`    // that lists returned
	ThreadsMs []map[string]float64 `json:"threads_ms,omitempty"` // CPU time of each of -member-pids, by thread name
}

func begin(caseName, name string) *calls {
	return &calls{caseName: caseName, name: name, began: time.Now(), cpu: serverTime(), dials: dials.Load(),
		threads: memberTimes(), errors: map[string]int{}}
}

// address is what makes two errors with one cause differ.
var address = regexp.MustCompile(`(\d+\.\d+\.\d+\.\d+|\[[0-9a-f:]+\]):\d+`)

// add notes a call that began at that time and ended a moment ago.
func (c *calls) add(began time.Time, err error) {
	took := time.Since(began)
	c.mu.Lock()
	defer c.mu.Unlock()
	if err == nil {
		c.took = append(c.took, took)
		return
	}
	c.failed++
	c.errors[address.ReplaceAllString(err.Error(), "ADDRESS")]++
}

// time makes the call and notes it.
func (c *calls) time(call func() error) error {
	began := time.Now()
	err := call()
	c.add(began, err)
	return err
}

func ms(d time.Duration) float64 {
	return float64(d.Microseconds()) / 1000
}

func (c *calls) print() {
	out := report{
		Case: c.caseName, Call: c.name, Calls: len(c.took) + c.failed, Failed: c.failed,
		Errors: c.errors, Seconds: time.Since(c.began).Seconds(), ServerMs: ms(serverTime() - c.cpu),
		Dials: dials.Load() - c.dials, Objects: c.objects.Load(), ThreadsMs: memberMsSince(c.threads),
	}
	if count := len(c.took); count > 0 {
		sort.Slice(c.took, func(i, j int) bool { return c.took[i] < c.took[j] })
		var sum time.Duration
		for _, took := range c.took {
			sum += took
		}
		out.MeanMs = ms(sum / time.Duration(count))
		out.MedianMs = ms(c.took[count/2])
		out.P99Ms = ms(c.took[count*99/100])
		out.SlowestMs = ms(c.took[count-1])
	}
	if err := json.NewEncoder(os.Stdout).Encode(out); err != nil {
		fail(err)
	}
}

// together runs work in `count` goroutines and waits for all.
func together(count int, work func(i int)) {
	var all sync.WaitGroup
	for i := 0; i < count; i++ {
		all.Add(1)
		go func(i int) {
			defer all.Done()
			work(i)
		}(i)
	}
	all.Wait()
}
