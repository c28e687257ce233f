package main

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"sync"

	"golang.org/x/sys/unix"
	"google.golang.org/grpc/status"
)

// record is one line of a history. test/e2e/soak/soak_history.py describes the fields.
type record struct {
	Worker    string  `json:"worker"`
	Op        string  `json:"op"`
	Call      float64 `json:"call"`
	Done      float64 `json:"done"`
	Timeout   float64 `json:"timeout,omitempty"`
	Key       string  `json:"key,omitempty"`
	Value     string  `json:"value,omitempty"`
	Compared  int64   `json:"compared,omitempty"`
	Revision  int64   `json:"revision,omitempty"`
	Succeeded bool    `json:"succeeded,omitempty"`
	Pairs     []pair  `json:"pairs,omitempty"`
	Error     string  `json:"error,omitempty"`
}

var outputLock sync.Mutex

func emit(line record, err error) {
	line.Done = now()
	if err != nil {
		line.Error = fmt.Sprintf("%s: %s", status.Code(err), status.Convert(err).Message())
	}
	outputLock.Lock()
	defer outputLock.Unlock()
	must(json.NewEncoder(os.Stdout).Encode(line))
}

// now returns the seconds of the monotonic clock, which all processes share.
func now() float64 {
	var clock unix.Timespec
	must(unix.ClockGettime(unix.CLOCK_MONOTONIC, &clock))
	return float64(clock.Nano()) / 1e9
}

func unpadded(value string) string {
	return strings.TrimRight(value, " ")
}
