package rest_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/embedded"
	"github.com/streambus/streambus/internal/testing/testwait"
)

func TestOneWaySwitchLeavesOneRegistry(t *testing.T) {
	source := start(t, embedded.Options{})
	standby := start(t, embedded.Options{})
	source.run("POST /subjects/kept/versions {$int} => 200")
	target := operations.Target{Bootstrap: standby.Addrs()}
	_, err := operations.AskLink(t.Context(), target, operations.LinkRequest{Op: "create", Mode: "standby", Name: "move", Source: &operations.LinkAccess{Bootstrap: source.Addrs()}})
	check(t, err)
	awaitSwitch := func(force bool, want string) {
		t.Helper()
		testwait.NoError(t, func() error {
			resp, err := operations.AskLink(t.Context(), target, operations.LinkRequest{Op: "switch", Name: "move", MaxLag: 1000, HoldMillis: 10_000, Force: force})
			if got := fmt.Sprint(resp, err); (err == nil) != force || !strings.Contains(got, want) {
				return fmt.Errorf("switch: %s, want %q", got, want)
			}
			return nil
		})
	}
	awaitSwitch(false, "schema release")
	standby.run(`
		GET /v1/owner => 200 external
		POST /subjects/new/versions {$long} => 50301 standby`)

	source.run("DELETE /v1/owner => 200")
	join := &kmsg.JoinGroupRequest{
		Group: "election", InstanceID: new("one"), ProtocolType: "sr", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "v0"}},
		SessionTimeoutMillis: 600_000, RebalanceTimeoutMillis: 600_000,
	}
	joined, err := join.RequestWith(t.Context(), source.kafka)
	check(t, err)
	check(t, kerr.ErrorForCode(joined.ErrorCode))
	awaitSwitch(false, `"election" has members`)
	awaitSwitch(true, "warning: two schema registries")
	standby.run(`
		POST /subjects/new/versions {$long} => 50301 adopt
		PUT /v1/owner => 200
		POST /subjects/new/versions {$long} => 200 "id":2,`)
	source.run("POST /subjects/new/versions {$bytes} => 50301 released")
}

func TestSwitchFindsRegistryWithoutTopic(t *testing.T) {
	source := start(t, embedded.Options{})
	standby := start(t, embedded.Options{})
	target := operations.Target{Bootstrap: standby.Addrs()}
	_, err := operations.AskLink(t.Context(), target, operations.LinkRequest{Op: "create", Mode: "standby", Name: "move", Source: &operations.LinkAccess{Bootstrap: source.Addrs()}})
	check(t, err)
	trySwitch := func() error {
		_, err := operations.AskLink(t.Context(), target, operations.LinkRequest{Op: "switch", Name: "move", MaxLag: 1000, HoldMillis: 10_000})
		return err
	}
	testwait.Until(t, "the switch asks for a release", func() bool { return strings.Contains(fmt.Sprint(trySwitch()), "schema release") })
	source.run("DELETE /v1/owner => 200 external")
	testwait.NoError(t, trySwitch)
	source.run("POST /subjects/s/versions {$int} => 50301 released")
	standby.run(`
		PUT /v1/owner => 200
		POST /subjects/s/versions {$long} => 200 "id":1,`)
}
