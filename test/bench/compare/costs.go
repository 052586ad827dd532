package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/streambus/streambus/admin/bench"
)

// Benchmarks of feature overhead: the same load with and without the feature.

const (
	withACLs       = "streambus-acls"
	withSomeTraces = "streambus-traces-some"
	withAllTraces  = "streambus-traces-all"
)

// costRow has the load of another row, which may need so many percent more CPU on that side.
func costRow(name, title, side string, load row, percent float64) row {
	load.name, load.title = name, title+": "+load.title
	load.sides, load.reference = [columns]string{ours: side, beside: onlySide}, "without"
	load.figures = []figure{{cpuRequest, unit("%.1f µs"), costsAtMost(percent)}}
	return load
}

func costsAtMost(percent float64) []goal {
	return []goal{atMost(beside, 1+percent/100, fmt.Sprintf("%g%% more", percent))}
}

var (
	aclsProduce = costRow("acls-produce", "10,000 ACLs", withACLs, smallNever, 3)
	aclsFetch   = costRow("acls-fetch", "10,000 ACLs", withACLs, fetchSmall, 3)
	tracesSome  = costRow("traces-some", "traces of 1% of the requests", withSomeTraces, smallNever, 1)
	tracesAll   = costRow("traces-all", "traces of all requests", withAllTraces, smallNever, 15)
)

// authorizingCommand leaves what has no ACL open to everybody, so that the first ones can be made.
var authorizingCommand = streambusCommand("--set", "log.flush.policy=never", "--set", "allow.everyone.if.no.acl.found=true",
	"--set", "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "--set", openMetrics)

// addACLs makes 10,000: 100 users may use the topics of 100 prefixes. The load's user and prefix are among them.
func addACLs(ctx context.Context, p place) error {
	admin, err := p.admin()
	if err != nil {
		return err
	}
	defer admin.Close()
	users, prefixes := []string{"User:ANONYMOUS"}, []string{"round-"}
	for i := range 99 {
		users, prefixes = append(users, fmt.Sprintf("User:team%d", i)), append(prefixes, fmt.Sprintf("team%d-", i))
	}
	return allow(ctx, admin, users, prefixes)
}

// allow lets each user do everything with the topics of each prefix.
func allow(ctx context.Context, admin *kadm.Client, users, prefixes []string) error {
	made, err := admin.CreateACLs(ctx, kadm.NewACLs().Allow(users...).Topics(prefixes...).ResourcePatternType(kadm.ACLPatternPrefixed).Operations(kadm.OpAll))
	for _, acl := range made {
		err = cmp.Or(err, acl.Err)
	}
	return err
}

// collector is the address of a server that takes spans and forgets them. It ends with the process.
var collector = sync.OnceValue(func() string {
	return httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { _, _ = io.Copy(io.Discard, r.Body) })).URL
})

func tracingCommand(ratio string) func(settings, place) *exec.Cmd {
	return func(s settings, p place) *exec.Cmd {
		c := streambusCommand("--set", "log.flush.policy=never", "--set", "trace.sample.ratio="+ratio)(s, p)
		c.Env = append(os.Environ(), "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT="+collector())
		return c
	}
}

var heartbeats = row{
	name: "heartbeats", title: "100 classic groups of three members, 10,000 heartbeats/s",
	sides: [columns]string{ours: "streambus", theirs: "kafka-tidy"}, figures: []figure{{cpuRequest, unit("%.1f µs"), nil}}, warmUps: 1,
	round: func(ctx context.Context, u *suite, side string) (values, error) {
		return valuesOf(u.onTopic(ctx, side, 1, func(ctx context.Context, t bench.Target) (*bench.Result, error) {
			r, err := bench.Groups(ctx, bench.GroupsOptions{Target: t, Groups: 100, Heartbeat: 30 * time.Millisecond, Prefix: t.Topic, Duration: u.duration})
			if err != nil {
				return nil, err
			}
			return &bench.Result{Seconds: r.Seconds, Requests: r.Heartbeats, Errors: r.Errors, FirstError: r.FirstError, Broker: r.Broker}, nil
		}))
	},
}
