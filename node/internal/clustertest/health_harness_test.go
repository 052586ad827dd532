package clustertest

import (
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/internal/health"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/testwait"
)

// healthSettings enable the API, and keep the internal topics small.
var healthSettings = []string{"admin.listener=127.0.0.1:0", "offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1"}

// onCall reads a node's health reports by the command's function and by the API.
type onCall struct {
	apiUser
	target operations.Target
}

func onCallAt(t *testing.T, n *Node) onCall {
	return onCall{apiUser{t: t, address: n.AdminAddr()}, target(t, n)}
}

func startOnCall(t *testing.T, fs env.FS, settings ...string) (*Node, onCall) {
	t.Helper()
	n := startNode(t, fs, slices.Concat(healthSettings, settings)...)
	return n, onCallAt(t, n)
}

func (o onCall) check(err error) {
	o.t.Helper()
	if err != nil {
		o.t.Fatal(err)
	}
}

// await waits until both reports satisfy ok.
func (o onCall) await(what any, ok func(*health.Report) bool) {
	o.t.Helper()
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(100 * time.Millisecond) {
		fromCommand, err := operations.CheckHealth(o.t.Context(), o.target, health.Options{})
		o.check(err)
		var fromAPI health.Report
		text := o.must("GET /v1/health", "")
		o.check(json.Unmarshal([]byte(text), &fromAPI))
		if ok((*health.Report)(fromCommand)) && ok(&fromAPI) {
			return
		}
		if time.Now().After(deadline) {
			o.t.Fatalf("timed out waiting for %v\ncommand: %v\nAPI: %s", what, fromCommand.Findings, text)
		}
	}
}

// finds waits for findings, each given as the check's name, a space and a part of an object's text.
func (o onCall) finds(want ...string) {
	o.t.Helper()
	o.await(want, func(r *health.Report) bool {
		return !slices.ContainsFunc(want, func(w string) bool {
			check, object, _ := strings.Cut(w, " ")
			return !slices.ContainsFunc(r.Findings, func(f health.Finding) bool {
				return f.Check == check && strings.Contains(fmt.Sprint(f.Objects), object) && (f.Severity == health.Info || !r.Healthy)
			})
		})
	})
}

// clears waits until the cluster is healthy, and has none of the given info findings.
func (o onCall) clears(checks ...string) {
	o.t.Helper()
	o.await("a healthy cluster", func(r *health.Report) bool {
		return r.Healthy && !slices.ContainsFunc(r.Findings, func(f health.Finding) bool { return slices.Contains(checks, f.Check) })
	})
}

// probes waits for a response of a probe endpoint.
func (o onCall) probes(path string, ok bool, text string) {
	o.t.Helper()
	testwait.Until(o.t, path+" says "+text, func() bool {
		status, body := o.call("GET "+path, "")
		return (status == http.StatusOK) == ok && strings.Contains(body, text)
	})
}

// firewall breaks new connections to some addresses.
type firewall struct {
	env.Net
	rules sync.Map // address to true: connections hang, as to a frozen process; to false: they fail
}

func (f *firewall) Dial(network, address string, timeout time.Duration) (net.Conn, error) {
	switch hang, _ := f.rules.Load(address); hang {
	case true:
		c, _ := net.Pipe()
		return c, nil
	case false:
		return nil, &net.OpError{Op: "dial", Net: network, Err: os.ErrDeadlineExceeded}
	}
	return f.Net.Dial(network, address, timeout)
}

// healthCluster is three nodes, by id, behind one firewall.
type healthCluster struct {
	t        *testing.T
	settings []string
	firewall firewall
	nodes    [4]*Node
	disks    [4]*env.MemFS
}

func startHealthCluster(t *testing.T, settings ...string) (*healthCluster, onCall) {
	c := &healthCluster{t: t, settings: slices.Concat(healthSettings, settings), firewall: firewall{Net: bubble.Net(t)}}
	for id := 1; id <= 3; id++ {
		c.disks[id] = env.NewMem()
		c.start(id)
		if id == 1 {
			c.settings = append(c.settings, "controller.quorum.bootstrap.servers="+clusterAddr(t, c.nodes[1]))
		}
	}
	o := onCallAt(t, c.nodes[1])
	o.await("three voters", func(r *health.Report) bool {
		return r.Healthy && len(r.Nodes) == 3 && r.Nodes[1].Voter && r.Nodes[2].Voter
	})
	return c, o
}

func (c *healthCluster) start(id int) {
	c.t.Helper()
	e := bubble.Env(c.t)
	e.FS = c.disks[id]
	e.Net = &c.firewall
	n, err := tryNodeIn(c.t, e, append([]string{fmt.Sprintf("node.id=%d", id)}, c.settings...)...)
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { stopNode(c.t, n) })
	c.nodes[id] = n
}
