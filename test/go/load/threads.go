package main

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"
)

var memberPids = flag.String("member-pids", "", "report the CPU time of each thread of these processes, separated by commas")

type threadTime struct {
	name string
	ran  time.Duration
}

// threadTimes is keyed by thread ID.
type threadTimes map[string]threadTime

// readThreads names the process's first thread "main", and the others as the kernel does.
func readThreads(pid string) threadTimes {
	times := threadTimes{}
	directories, _ := filepath.Glob("/proc/" + pid + "/task/*")
	for _, directory := range directories {
		name, nameErr := os.ReadFile(directory + "/comm")
		stat, statErr := os.ReadFile(directory + "/schedstat")
		thread := threadTime{name: strings.TrimSpace(string(name))}
		if _, err := fmt.Sscan(string(stat), &thread.ran); err != nil || nameErr != nil || statErr != nil {
			continue // The thread has exited.
		}
		id := filepath.Base(directory)
		if id == pid {
			thread.name = "main"
		}
		times[id] = thread
	}
	return times
}

func memberTimes() []threadTimes {
	var all []threadTimes
	for _, pid := range strings.FieldsFunc(*memberPids, func(r rune) bool { return r == ',' }) {
		all = append(all, readThreads(pid))
	}
	return all
}

// memberMsSince returns each member's CPU time since `before`, summed by thread name.
func memberMsSince(before []threadTimes) []map[string]float64 {
	var all []map[string]float64
	for member, times := range memberTimes() {
		byName := map[string]float64{}
		for id, thread := range times {
			byName[thread.name] += ms(thread.ran - before[member][id].ran)
		}
		all = append(all, byName)
	}
	return all
}
