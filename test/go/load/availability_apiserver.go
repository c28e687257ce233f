//go:build !grpc164

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
)

func init() {
	cases["apiserver"] = loadCase{"the requests of availability, as ConfigMaps of a kube-apiserver; -password is the token", runAPIServer}
}

// apiObject is a ConfigMap, a list of them, or the Status of an error.
type apiObject struct {
	Metadata struct {
		Name            string
		ResourceVersion int64 `json:",string"`
	}
	Items   []apiObject
	Message string
}

func runAPIServer(s *settings) error {
	client := http.Client{Transport: &http.Transport{TLSClientConfig: s.tls, ForceAttemptHTTP2: true}}
	call := func(ctx context.Context, method, path, body string) (object apiObject, err error) {
		request, err := http.NewRequestWithContext(ctx, method, s.endpoints[0]+"/api/v1/namespaces/default/configmaps"+path, strings.NewReader(body))
		fail(err)
		request.Header = http.Header{"Authorization": {"Bearer " + s.password}, "Content-Type": {"application/json"}}
		response, err := client.Do(request)
		if err != nil {
			return object, errors.Unwrap(err) // The URL would make each text unique.
		}
		defer response.Body.Close()
		err = json.NewDecoder(response.Body).Decode(&object)
		if isAbsent := path != "" && response.StatusCode == http.StatusNotFound; response.StatusCode >= 300 && !isAbsent {
			err = fmt.Errorf("%s: %s", response.Status, object.Message)
		}
		return object, err
	}
	list := func(ctx context.Context) (apiObject, error) { return call(ctx, "GET", "", "") }
	insist(list)
	p := newProbe(s)
	p.measure(func(ctx context.Context, key string) (int64, error) {
		object, err := call(ctx, "POST", "", fmt.Sprintf(`{"metadata": {"name": %q}}`, key))
		if strings.HasSuffix(object.Message, "already exists") {
			p.locked(func() { p.report.Wrong["create applied more than once"]++ })
		}
		return object.Metadata.ResourceVersion, err
	}, func(ctx context.Context, key string) (int64, error) {
		object, err := call(ctx, "GET", "/"+key, "")
		return object.Metadata.ResourceVersion, err
	})
	versions := map[string]int64{}
	for _, item := range insist(list).Items {
		versions[item.Metadata.Name] = 1
	}
	return p.finish(versions)
}
