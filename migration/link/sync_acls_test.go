package link_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/internal/testing/testwait"
)

// A client that comes right after `link create` gets a fatal error without its ALLOW, and wrong access without its DENY.
func TestNewLinkHasItsACLs(t *testing.T) {
	t.Parallel()
	users := make([]string, 3000)
	for i := range users {
		users[i] = fmt.Sprint("User:", i)
	}
	source := startWithAuthorizer(t)
	source.createTopics(topic)
	_, err := source.admin.CreateACLs(t.Context(),
		kadm.NewACLs().Topics(topic).ResourcePatternType(kadm.ACLPatternLiteral).Deny(users...).DenyHosts("*").Operations(kadm.OpRead))
	must(t, err)
	for _, c := range []struct{ mode, topics string }{{"standby", ""}, {"forwarding", ""}, {"readable", ""}, {"readable", topic}} {
		t.Run(c.mode+c.topics, func(t *testing.T) {
			target := startWithAuthorizer(t)
			atFirstMirror := make(chan error, 1)
			go func() {
				for t.Context().Err() == nil {
					resp, err := new(kmsg.MetadataRequest).RequestWith(t.Context(), target.local)
					if err == nil && slices.ContainsFunc(resp.Topics, func(m kmsg.MetadataResponseTopic) bool { return *m.Topic == topic }) {
						break
					}
				}
				atFirstMirror <- target.hasDenies(len(users))
			}()
			target.accepts(operations.LinkRequest{Op: "create", Mode: c.mode, Source: source.access(), Settings: operations.LinkSettings{Topics: c.topics}})
			must(t, target.hasDenies(len(users)))
			must(t, <-atFirstMirror)
		})
	}
}

// A forwarding standby creates a mirror as soon as a client names its topic, but copies ACLs only periodically.
func TestRequestedMirrorWaitsForItsACLs(t *testing.T) {
	t.Parallel()
	source := startWithAuthorizer(t)
	standby := startWithAuthorizer(t)
	standby.forwardTo(source.access())
	_, err := source.admin.CreateACLs(t.Context(),
		kadm.NewACLs().Topics(topic).ResourcePatternType(kadm.ACLPatternLiteral).Deny("User:guest").DenyHosts("*").Operations(kadm.OpRead))
	must(t, err)
	source.createTopics(topic)
	testwait.NoError(t, func() error { return kerr.ErrorForCode(standby.metadataOf(topic).ErrorCode) })
	must(t, standby.hasDenies(1))
}

func TestUnreadableQuotasStayAndDoNotDelayACLs(t *testing.T) {
	t.Parallel()
	source := startWith(t, allowByDefault)
	target := startWithAuthorizer(t)
	setQuota := func(op kadm.AlterClientQuotaOp) {
		op.Key = "producer_byte_rate"
		_, err := source.admin.AlterClientQuotas(t.Context(), []kadm.AlterClientQuotaEntry{
			{Entity: kadm.ClientQuotaEntity{{Type: "user", Name: new("shop")}}, Ops: []kadm.AlterClientQuotaOp{op}},
		})
		must(t, err)
	}
	hasQuotas := func(want int) error {
		quotas, err := target.admin.DescribeClientQuotas(t.Context(), false, nil)
		return errors.Join(err, equal(len(quotas), want))
	}
	setQuota(kadm.AlterClientQuotaOp{Value: 1e6})
	target.linkTo(source, operations.LinkSettings{Readable: true})
	testwait.NoError(t, func() error { return hasQuotas(1) })

	_, err := source.admin.CreateACLs(t.Context(), kadm.NewACLs().Clusters().ResourcePatternType(kadm.ACLPatternLiteral).Allow("User:*").Operations(kadm.OpAll))
	must(t, err)
	deny := kadm.NewACLs().Clusters().ResourcePatternType(kadm.ACLPatternLiteral).Deny("User:*").DenyHosts("*").Operations(kadm.OpDescribeConfigs)
	_, err = source.admin.CreateACLs(t.Context(), deny)
	must(t, err)
	target.awaitDescribed("--skip quotas")
	testwait.NoError(t, func() error { return target.hasDenies(1) })
	must(t, hasQuotas(1))

	_, err = source.admin.DeleteACLs(t.Context(), deny)
	must(t, err)
	setQuota(kadm.AlterClientQuotaOp{Remove: true})
	testwait.NoError(t, func() error { return errors.Join(target.hasDenies(0), hasQuotas(0)) })
}

func (c *cluster) hasDenies(want int) error {
	found, err := c.admin.DescribeACLs(c.context(), kadm.NewACLs().AnyResource().ResourcePatternType(kadm.ACLPatternAny).Deny().DenyHosts().Operations(kadm.OpAny))
	if err != nil {
		return err
	}
	return equal(len(found[0].Described), want)
}
