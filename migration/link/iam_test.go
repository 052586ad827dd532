package link_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/embedded"
	"github.com/streambus/streambus/internal/testing/msktest"
	"github.com/streambus/streambus/internal/testing/testwait"
)

func iamAccess(t *testing.T, msk *msktest.Broker) *operations.LinkAccess {
	access, err := operations.Target{
		Bootstrap: []string{msk.Addr}, TLS: operations.TLS{CA: msk.CAFile},
		SASL: operations.SASL{Mechanism: "AWS_MSK_IAM", AWS: operations.AWS{RoleARN: msktest.Role, ExternalID: msktest.ExternalID}},
	}.LinkAccess()
	must(t, err)
	return access
}

func startWithIAMHosts(t *testing.T, hosts string) *cluster {
	return startWith(t, embedded.Options{Config: map[string]string{"link.iam.hosts": hosts}})
}

func TestLinkWithIAMFetchesAndForwardsWhileCredentialsChange(t *testing.T) {
	source := startSource(t)
	source.produce(source.local, "a=1")
	msk := msktest.Start(t, source.Node(1).Addr())
	standby := startWithIAMHosts(t, "other.example,127.0.0.*")
	_, err := standby.command(operations.LinkRequest{Op: "create", Mode: "forwarding", Source: iamAccess(t, msk)})
	must(t, err)
	testwait.NoError(t, func() error {
		return equal(msk.Saw(func(s msktest.Session) bool {
			return slices.Contains(s.Requests, kmsg.Fetch) && len(slices.Compact(slices.Clone(s.Keys))) > 1
		}), true)
	})
	standby.produce(standby.client(), "b=2")
	source.awaitCommitted("a=1 b=2")
	must(t, equal(msk.Saw(func(s msktest.Session) bool { return slices.Contains(s.Requests, kmsg.Produce) }), true))
	described, err := standby.command(operations.LinkRequest{Op: "describe"})
	must(t, err)
	must(t, equal(strings.Contains(fmt.Sprintf("%+v", described), "hush"), false))
}

func TestNodeSignsOnlyForListedHostsOverVerifiedTLS(t *testing.T) {
	msk := msktest.Start(t, startSource(t).Node(1).Addr())
	unlisted, listed := startWithIAMHosts(t, ""), startWithIAMHosts(t, "127.0.0.1")
	for _, c := range []struct {
		cluster *cluster
		change  func(*operations.LinkAccess)
		want    string
	}{
		{unlisted, func(a *operations.LinkAccess) { a.IAMHosts = []string{"*"} }, "add that host to link.iam.hosts"},
		{listed, func(a *operations.LinkAccess) { a.TLS = false }, "needs TLS"},
		{listed, func(a *operations.LinkAccess) { a.Insecure = true }, "must verify"},
		{listed, func(a *operations.LinkAccess) { a.AWS.STSRegion = "x/y" }, "is not an AWS region"},
		{listed, func(a *operations.LinkAccess) { a.AWS.ExternalID = "wrong" }, "Not authorized"},
	} {
		access := iamAccess(t, msk)
		c.change(access)
		_, err := c.cluster.command(operations.LinkRequest{Op: "create", Mode: "standby", Source: access})
		if text := fmt.Sprint(err); !strings.Contains(text, c.want) || strings.Contains(text, "hush") {
			t.Errorf("got %v, want %q", err, c.want)
		}
	}
	must(t, equal(msk.Saw(func(s msktest.Session) bool { return len(s.Keys) > 0 }), false))
}
