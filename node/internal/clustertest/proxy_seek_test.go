package clustertest

import (
	"strings"
	"testing"

	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/testwait"
)

// A consumer that seeks in one partition keeps its position in the others, which here is the group's committed offset.
func TestRESTProxySeekKeepsOtherPartitions(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n, u := startRESTProxy(t)
		apiUser{t: t, address: n.AdminAddr()}.must("POST /v1/topics", `{"topic":"two","partitions":2}`)
		u.must("POST /topics/two", `{"records":[{"partition":0,"value":"a0"},{"partition":1,"value":"b0"},{"partition":1,"value":"b1"}]}`)
		const one = "/consumers/g/instances/one"
		u.must("POST /consumers/g", `{"name":"one","format":"json","auto.commit.enable":"false"}`)
		for range 2 { // the second time it begins at the commit
			u.expect("POST "+one+"/assignments", `{"partitions":[{"topic":"two","partition":0},{"topic":"two","partition":1}]}`, 204, "")
			u.expect("POST "+one+"/offsets", `{"offsets":[{"topic":"two","partition":1,"offset":0}]}`, 200, "[]")
		}
		u.expect("POST "+one+"/positions", `{"offsets":[{"topic":"two","partition":0,"offset":0}]}`, 204, "")
		got := ""
		testwait.Until(t, "records of both partitions come", func() bool {
			got += u.must("GET "+one+"/records?timeout=500", "")
			return strings.Contains(got, "a0") && strings.Contains(got, "b1")
		})
		if strings.Contains(got, "b0") {
			t.Errorf("what was committed comes again: %s", got)
		}
	})
}
