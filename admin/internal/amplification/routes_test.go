package amplification

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/streambus/streambus/admin/api"
	"github.com/streambus/streambus/internal/testing/invariants"
)

// row is a line of testdata/routes.txt.
type row struct {
	kind, route string
	query, body object
	waits       bool
}

func readRows(t *testing.T) (rows []row) {
	for line := range strings.Lines(readFile(t, "testdata/routes.txt")) {
		if line[0] == '#' || line[0] == '\n' {
			continue
		}
		column := func(i int) string { return strings.TrimSpace(strings.Split(line+"|||", "|")[i]) }
		r := row{kind: column(0), route: column(1), query: object{}, waits: column(4) == "waits"}
		query, err := url.ParseQuery(column(2))
		check(t, err)
		for name := range query {
			r.query[name] = query.Get(name)
		}
		if column(3) != "" {
			check(t, json.Unmarshal([]byte(column(3)), &r.body))
		}
		rows = append(rows, r)
	}
	return rows
}

// restRoutes returns the method, path, RPC and body kind of each REST route, from index 1. A test of package rest requires one for every RPC.
func restRoutes(t *testing.T) [][]string {
	return regexp.MustCompile(`\{"(\w+)", "(/\S+)", "(\S+)", (\w+),`).FindAllStringSubmatch(readFile(t, "../../rest/routes.go"), -1)
}

func TestEveryRouteIsListed(t *testing.T) {
	served := map[string]bool{}
	for _, r := range restRoutes(t) {
		served["api "+r[3]] = true
	}
	literals := strings.NewReplacer(`"+instance+"`, "{consumer}", `"+instance`, `{consumer}"`, `"+profiles.Prefix`, `/debug/pprof/{profile}"`, `/"+name`, `/console.js"`)
	for file, kind := range map[string]string{
		"admin.go": "admin", "probes.go": "admin", "rest/rest.go": "admin", "ui/ui.go": "admin", "ui/views.go": "console", "proxy/proxy.go": "proxy",
		"registry/internal/rest/routes.go": "registry", "internal/icebergrest/handler.go": "admin",
	} {
		for _, m := range regexp.MustCompile(`"([A-Z]+ [/{]\S*)"`).FindAllStringSubmatch(literals.Replace(readFile(t, "../../"+file)), -1) {
			served[kind+" "+m[1]] = true
		}
	}
	listed := map[string]bool{}
	for _, r := range readRows(t) {
		if listed[r.kind+" "+r.route] = true; !served[r.kind+" "+r.route] {
			t.Errorf("%s %s is listed, but was not found in the source", r.kind, r.route)
		}
	}
	for route := range served {
		if !listed[route] {
			t.Errorf("add %s to testdata/routes.txt", route)
		}
	}
}

// Each route gets its filled requests concurrently, at a tenth of the limits and then at the limits.
func TestFilledRequests(t *testing.T) {
	if invariants.Instrumented {
		t.Skip("measures costs: runs without the race detector")
	}
	const (
		scale    = 10
		cpuSlack = time.Second // for garbage collections and the node's background work
	)
	s := start(t)
	for i, r := range readRows(t) {
		if testing.Short() && i%12 != 0 {
			continue
		}
		t.Run(r.kind+" "+r.route, func(t *testing.T) {
			watchMemory(t)
			small := s.run(t, r, scale)
			full := s.run(t, r, 1)
			if t.Logf("CPU: %v, and %v for %d times the input", small, full, scale); full > 3*scale*small+cpuSlack {
				t.Error("CPU time grows faster than the input")
			}
		})
	}
}

const consumer = "/consumers/proxy/instances/one"

// run returns the CPU time of a row's requests.
func (s *server) run(t *testing.T, r row, divisor int) time.Duration {
	requests := r.requests(t, queryLimit.divided(divisor), fieldLimit.divided(divisor))
	if strings.Contains(r.route, "{consumer}") {
		s.must(t, "REST POST /consumers/proxy", `{"name":"one","auto.offset.reset":"earliest"}`)
		defer s.call(t, "bob", "REST DELETE "+consumer, "")
		if !strings.HasSuffix(r.route, "subscription") {
			s.must(t, "REST POST "+consumer+"/assignments", `{"partitions":[{"topic":"orders","partition":0}]}`)
		}
	}
	timeout := 2 * time.Minute
	if r.waits {
		timeout = 300 * time.Millisecond
	}
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	before := cpuTime()
	var clients sync.WaitGroup
	defer clients.Wait()
	for _, one := range requests {
		clients.Go(func() {
			status, err := s.send(ctx, "bob", one, io.Discard)
			if err != nil && !r.waits || status == http.StatusUnauthorized || status == http.StatusUnsupportedMediaType {
				t.Errorf("%.200s: status %d, %v", one.target, status, err)
			}
		})
	}
	if divisor == 1 {
		s.checkServed(t)
	}
	clients.Wait()
	return cpuTime() - before
}

var (
	pathParameter = regexp.MustCompile(`\{[\w$]+\}`)
	pathValues    = map[string]string{
		"{topic}": "orders", "{partition}": "0", "{offset}": "0", "{node}": "1", "{group}": "proxy", "{consumer}": consumer, "{profile}": "goroutine",
		"{subject}": "sink-value", "{version}": "latest", "{id}": "1", "{guid}": "00000000-0000-0000-0000-000000000001", "{context}": ".c",
		"{namespace}": "default", "{table}": "lake",
	}
	listeners = map[string]string{"admin": "ADMIN ", "console": "ADMIN ", "proxy": "REST ", "registry": "REGISTRY "}
	formType  = http.Header{"Content-Type": {"application/x-www-form-urlencoded"}}
)

func (r row) requests(t *testing.T, inQuery, inBody size) (list []request) {
	if r.kind == "api" {
		return r.apiRequests(t, inQuery, inBody)
	}
	target := func(route string) string {
		return listeners[r.kind] + pathParameter.ReplaceAllStringFunc(route, func(name string) string { return pathValues[name] })
	}
	isForm := r.kind == "console" && strings.HasPrefix(r.route, "POST")
	add := func(route string, query, body object) {
		if isForm {
			list = append(list, request{target(route), []byte(encodeQuery(query)), formType})
		} else {
			list = append(list, request{target: target(route) + "?" + encodeQuery(query), body: encodeJSON(body)})
		}
	}
	add(r.route, r.query, r.body)
	for _, name := range pathParameter.FindAllString(r.route, -1) {
		if name != "{consumer}" {
			add(strings.Replace(r.route, name, repeat("x", 3*inQuery.bytes), 1), r.query, r.body)
		}
	}
	if isForm {
		inQuery = size{inBody.bytes, inBody.elements / 10}
	}
	for name, value := range r.query {
		for _, variant := range append(filled(value, inQuery), numbered(value, inQuery.elements)) {
			add(r.route, with(r.query, name, variant), r.body)
		}
	}
	for _, body := range filled(r.body, inBody) {
		add(r.route, r.query, body.(object))
	}
	return list
}

// apiRequests fills every field of a method's message over gRPC, and the fields of the row over REST, which shares the implementation.
func (r row) apiRequests(t *testing.T, inQuery, inBody size) (list []request) {
	service, method, _ := strings.Cut(r.route, ".")
	service = "streambus.v1." + service + "Service"
	found, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(service + "." + method))
	check(t, err)
	input := found.(protoreflect.MethodDescriptor).Input()
	variants := append(filled(r.body, inBody), r.body)
	for name, sample := range sampleOf(input) {
		if r.body[name] == nil {
			for _, variant := range filled(object{name: sample}, inBody) {
				variants = append(variants, with(r.body, name, variant.(object)[name]))
			}
		}
	}
	for _, variant := range variants {
		m := dynamicpb.NewMessage(input)
		check(t, api.ReadJSON(encodeJSON(variant.(object)), m))
		list = append(list, grpcRequest(t, "/"+service+"/"+method, m))
	}
	for _, route := range slices.DeleteFunc(restRoutes(t), func(route []string) bool { return route[3] != r.route }) {
		for _, variant := range append(filled(r.body, inQuery), r.body) {
			list = append(list, restRequest(route, maps.Clone(variant.(object))))
		}
	}
	return list
}

func restRequest(route []string, fields object) request {
	target := "ADMIN " + route[1] + " " + pathParameter.ReplaceAllStringFunc(route[2], func(name string) string {
		name = strings.Trim(name, "{}")
		value := fields[name]
		delete(fields, name)
		if list, ok := value.([]any); ok {
			value = list[0]
			fields[name] = list[1:]
		}
		return url.PathEscape(fmt.Sprint(value))
	})
	if route[4] == "noBody" || route[4] == "laterBody" {
		return request{target: target + "?" + encodeQuery(fields)}
	}
	return request{target: target, body: encodeJSON(fields)}
}

// sampleOf returns a value for each field of a message that can grow.
func sampleOf(message protoreflect.MessageDescriptor) object {
	sample := object{}
	for i := range message.Fields().Len() {
		f := message.Fields().Get(i)
		var value any = 1.0
		switch {
		case f.Kind() == protoreflect.BoolKind:
			continue
		case f.IsMap():
			value = object{"0": sampleOf(f.Message())["value"]}
		case f.Message() != nil:
			value = sampleOf(f.Message())
		case f.Kind() == protoreflect.StringKind || f.Kind() == protoreflect.BytesKind:
			value = "x"
		}
		if f.IsList() {
			value = []any{value}
		}
		sample[f.JSONName()] = value
	}
	return sample
}

var compressor, _ = gzip.NewWriterLevel(nil, gzip.BestSpeed)

// grpcRequest returns a compressed gRPC request.
func grpcRequest(t *testing.T, procedure string, m proto.Message) request {
	data, err := proto.Marshal(m)
	check(t, err)
	frame := bytes.NewBuffer([]byte{1, 0, 0, 0, 0})
	compressor.Reset(frame)
	_, _ = compressor.Write(data)
	check(t, compressor.Close())
	binary.BigEndian.PutUint32(frame.Bytes()[1:], uint32(frame.Len()-5))
	return request{"ADMIN POST " + procedure, frame.Bytes(), http.Header{"Content-Type": {"application/grpc"}, "Grpc-Encoding": {"gzip"}}}
}

func encodeJSON(o object) []byte {
	var out bytes.Buffer
	if o != nil {
		encoder := json.NewEncoder(&out)
		encoder.SetEscapeHTML(false)
		_ = encoder.Encode(o) // it has only JSON's types
	}
	return out.Bytes()
}

func encodeQuery(o object) string {
	query := url.Values{}
	for name, value := range o {
		list, ok := value.([]any)
		if !ok && value != "" {
			list = []any{value}
		}
		for _, element := range list {
			query.Add(name, fmt.Sprint(element))
		}
	}
	return query.Encode()
}
