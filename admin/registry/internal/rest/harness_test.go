package rest_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/controller/topicconfig"
	"github.com/streambus/streambus/embedded"
	"github.com/streambus/streambus/embedded/streambustest"
	"github.com/streambus/streambus/internal/testing/testwait"
)

const schemasTopic = topicconfig.Topic

// fixture is a cluster with a registry. Its api is that of node 1.
type fixture struct {
	api
	*embedded.Cluster
	kafka *kgo.Client
	admin *kadm.Client
}

func start(t testing.TB, o embedded.Options, clientOptions ...kgo.Opt) *fixture {
	o.SchemaRegistry = true
	return connect(t, streambustest.Start(t, o), clientOptions...)
}

func connect(t testing.TB, c *embedded.Cluster, clientOptions ...kgo.Opt) *fixture {
	f := &fixture{api: api{t, c.SchemaRegistryURL()}, Cluster: c}
	f.kafka = f.client(clientOptions...)
	f.admin = kadm.NewClient(f.kafka)
	return f
}

func (f *fixture) client(options ...kgo.Opt) *kgo.Client {
	c, err := kgo.NewClient(append(options, kgo.SeedBrokers(f.Addrs()...), kgo.MetadataMinAge(20*time.Millisecond))...)
	check(f.t, err)
	f.t.Cleanup(c.Close)
	return c
}

func (f *fixture) on(node int) api { return api{f.t, f.Node(node).SchemaRegistryURL()} }

func (f *fixture) createTopic(name string, configs ...string) error {
	set := map[string]*string{}
	for _, pair := range configs {
		key, value, _ := strings.Cut(pair, "=")
		set[key] = &value
	}
	_, err := f.admin.CreateTopic(f.t.Context(), 1, int16(len(f.Addrs())), set, name)
	return err
}

func (f *fixture) produce(records ...*kgo.Record) error {
	return f.kafka.ProduceSync(f.t.Context(), records...).FirstErr()
}

// records returns the contents of _schemas, whose last record must still exist.
func (f *fixture) records() (all []*kgo.Record) {
	ends, err := f.admin.ListEndOffsets(f.t.Context(), schemasTopic)
	check(f.t, err, ends.Error())
	consumer := f.client(kgo.ConsumeTopics(schemasTopic))
	defer consumer.Close()
	for len(all) == 0 || all[len(all)-1].Offset+1 < ends[schemasTopic][0].Offset {
		fetches := consumer.PollFetches(f.t.Context())
		check(f.t, fetches.Err())
		all = append(all, fetches.Records()...)
	}
	return all
}

// awaitLeader returns the leader of _schemas once it has a number of in-sync replicas.
func (f *fixture) awaitLeader(inSync int) (leader int) {
	testwait.Until(f.t, "replicas are in sync", func() bool {
		topics, err := f.admin.ListTopics(f.t.Context(), schemasTopic)
		p := topics[schemasTopic].Partitions[0]
		leader = int(p.Leader)
		return err == nil && len(p.ISR) == inSync && leader > 0
	})
	return leader
}

func check(t testing.TB, errs ...error) {
	t.Helper()
	for _, err := range errs {
		if err != nil {
			t.Fatal(err)
		}
	}
}

type api struct {
	t   testing.TB
	url string
}

// httpClient keeps no connections, which would be stale after a node's restart.
var httpClient = &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}

// call sends "METHOD PATH [BODY]". The status is 0 after a network error.
func (a api) call(request string) (status int, body string) {
	parts := append(strings.SplitN(request, " ", 3), "")
	req, err := http.NewRequestWithContext(a.t.Context(), parts[0], a.url+parts[1], strings.NewReader(parts[2]))
	if err != nil {
		return 0, err.Error()
	}
	resp, err := httpClient.Do(req)
	if err != nil {
		return 0, err.Error()
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		return 0, err.Error()
	}
	return resp.StatusCode, string(text)
}

// run executes lines of the form "REQUEST => CODE [TEXT]...". CODE is a status or an error code. The response must contain each TEXT,
// and none that starts with "!". $NAME stands for a schema field.
func (a api) run(script string) {
	a.t.Helper()
	for line := range strings.Lines(script) {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		request, expected, _ := strings.Cut(line, " => ")
		status, body := a.call(schemaFields.Replace(request))
		want := strings.Fields(expected)
		ok := want[0][:3] == strconv.Itoa(status) && (status < 400 || strings.Contains(body, `"error_code":`+want[0]+","))
		for _, text := range want[1:] {
			text, absent := strings.CutPrefix(text, "!")
			ok = ok && strings.Contains(body, text) != absent
		}
		if !ok {
			a.t.Errorf("%.300s\ngot %d %.600s", line, status, body)
		}
	}
}

func schemaField(text string) string {
	quoted, _ := json.Marshal(text)
	return `"schema":` + string(quoted)
}

func avroRecord(name, fields string) string {
	return fmt.Sprintf(`{"type":"record","name":%q,"fields":[%s]}`, name, fields)
}

var schemaFields = strings.NewReplacer(
	"$int", schemaField(`"int"`), "$long", schemaField(`"long"`), "$string", schemaField(`"string"`), "$bytes", schemaField(`"bytes"`),
	"$verboseInt", schemaField(`{ "type": "int" }`),
	"$empty", schemaField(avroRecord("R", "")),
	"$optional", schemaField(avroRecord("R", `{"name":"a","type":"int","default":0}`)),
	"$required", schemaField(avroRecord("R", `{"name":"a","type":"int"}`)),
	"$outer", schemaField(avroRecord("Outer", `{"name":"r","type":"R"}`)),
	"$inline", schemaField(avroRecord("Outer", `{"name":"r","type":`+avroRecord("R", "")+`}`)),
	"$proto", `"schemaType":"PROTOBUF",`+schemaField(`syntax = "proto3"; message M { int32 a = 1; }`),
	"$jsonAB", `"schemaType":"JSON",`+schemaField(`{"title":"T","type":"object"}`),
	"$jsonBA", `"schemaType":"JSON",`+schemaField(`{"type":"object","title":"T"}`),
)
