package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"strings"
	"sync/atomic"
	"time"
)

const password = "secret"

// facts are what repair last learned about the cluster. Published facts are immutable.
type facts struct {
	revision         int64
	voters, learners []uint64
	tokens           map[string]string
}

var published atomic.Pointer[facts]

func init() { published.Store(&facts{tokens: map[string]string{}}) }

func known() *facts { return published.Load() }

type object = map[string]any

// response has the fields of all responses that this file reads.
type response struct {
	Header struct {
		Revision int64 `json:",string"`
	}
	Token, Message string
	Alarms         []object
	Members        []struct {
		ID        uint64 `json:",string"`
		IsLearner bool
	}
}

var httpClient = http.Client{Timeout: 4 * time.Second, Transport: &http.Transport{}}

// post calls a member as root. The result of a failed call is empty; the callers repeat their work anyway.
func post(g *generator, path string, body object) (result response) {
	text, err := json.Marshal(body)
	check(err)
	request, err := http.NewRequest("POST", "http://"+pick(g, plan.Members...)+"/v3/"+path, bytes.NewReader(text))
	check(err)
	if token := known().tokens["root"]; token != "" {
		request.Header.Set("Authorization", token)
	}
	if reply, err := httpClient.Do(request); err == nil {
		json.NewDecoder(reply.Body).Decode(&result)
		reply.Body.Close()
	}
	return result
}

// repair undoes what would make most requests fail for the rest of the run: invalid tokens and alarms.
func repair(g *generator) {
	update := func(change func(*facts)) {
		next := *known()
		next.tokens = maps.Clone(next.tokens)
		change(&next)
		published.Store(&next)
	}
	for _, user := range []string{"root", pick(g, "app", "app", "u1")} {
		login := post(g, "auth/authenticate", object{"name": user, "password": password})
		if login.Token != "" || strings.Contains(login.Message, "not enabled") {
			update(func(f *facts) { f.tokens[user] = login.Token })
		}
	}
	alarms := post(g, "maintenance/alarm", object{})
	for _, alarm := range alarms.Alarms {
		alarm["action"] = "DEACTIVATE"
		post(g, "maintenance/alarm", alarm)
	}
	update(func(f *facts) {
		f.revision, f.voters, f.learners = max(f.revision, alarms.Header.Revision), nil, nil
		for _, member := range post(g, "cluster/member/list", object{}).Members {
			if member.IsLearner {
				f.learners = append(f.learners, member.ID)
			} else {
				f.voters = append(f.voters, member.ID)
			}
		}
	})
	time.Sleep(50 * time.Millisecond)
}

// loadAndDelete causes operations that span event-loop iterations, and leaves data for large responses.
func loadAndDelete(g *generator) {
	prefix, lease := pick(g, "k/", "k/bulk/", "k/bulk/"), pick(g, 0, leaseCount)
	size := pick(g, 0, 0, 0, 100, 2000, 30000, 1<<20)
	if plan.IsHeavy {
		prefix, size = "k/", pick(g, 2000, 30000, 250000, 1<<20)
	}
	for batch := range pick(g, 1, 1, 4) {
		keys := max(1, min(4096, 1<<20/(size+1)))
		var groups, puts []object // Nesting gets around --max-txn-ops.
		for i := range keys {
			put := object{"key": fmt.Append(nil, prefix, batch*keys+i), "value": filler[:size], "lease": lease}
			if puts = append(puts, object{"request_put": put}); len(puts) == 64 || i == keys-1 {
				groups, puts = append(groups, object{"request_txn": object{"success": puts}}), nil
			}
		}
		for range 3 {
			post(g, "lease/grant", object{"ID": leaseCount, "TTL": pick(g, 2, 60)})
			count("sent", "bulk load")
			if post(g, "kv/txn", object{"success": groups}).Header.Revision > 0 {
				count("ok", "bulk load")
				break
			}
		}
	}
	time.Sleep(10 * g.delay())
	switch g.IntN(4) {
	case 0:
		post(g, "lease/revoke", object{"ID": leaseCount})
	case 1, 2:
		post(g, "kv/deleterange", object{"key": []byte("k/bulk/"), "range_end": []byte("k/bulk0"), "prev_kv": g.oneIn(4)})
	}
}
