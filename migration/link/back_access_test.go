package link_test

import (
	"cmp"
	"errors"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/internal/testing/testwait"
)

func (c *cluster) addACL(acl *kadm.ACLBuilder) {
	c.t.Helper()
	created, err := c.admin.CreateACLs(c.context(), acl)
	must(c.t, err)
	must(c.t, created[0].Err)
}

func (c *cluster) removeACL(acl *kadm.ACLBuilder) {
	c.t.Helper()
	deleted, err := c.admin.DeleteACLs(c.context(), acl)
	must(c.t, err)
	must(c.t, equal(len(deleted[0].Deleted), 1))
}

func (c *cluster) hasACL(acl *kadm.ACLBuilder, want int) error {
	found, err := c.admin.DescribeACLs(c.context(), acl)
	if err != nil {
		return err
	}
	return equal(len(found[0].Described), want)
}

func allowRead(user, name string) *kadm.ACLBuilder {
	return kadm.NewACLs().Topics(name).ResourcePatternType(kadm.ACLPatternLiteral).Allow("User:" + user).AllowHosts("*").Operations(kadm.OpRead)
}

func denyRead(user, name string) *kadm.ACLBuilder {
	return kadm.NewACLs().Topics(name).ResourcePatternType(kadm.ACLPatternLiteral).Deny("User:" + user).DenyHosts("*").Operations(kadm.OpRead)
}

// setUser removes the user if iterations is 0.
func (c *cluster) setUser(name string, iterations int32) {
	c.t.Helper()
	set, remove := []kadm.UpsertSCRAM{{User: name, Mechanism: kadm.ScramSha256, Iterations: iterations, Password: "password"}}, []kadm.DeleteSCRAM(nil)
	if iterations == 0 {
		set, remove = nil, []kadm.DeleteSCRAM{{User: name, Mechanism: kadm.ScramSha256}}
	}
	altered, err := c.admin.AlterUserSCRAMs(c.context(), remove, set)
	must(c.t, cmp.Or(err, altered.Error()))
}

func (c *cluster) produceTo(name, key string) {
	c.t.Helper()
	must(c.t, c.local.ProduceSync(c.context(), &kgo.Record{Topic: name, Key: []byte(key)}).FirstErr())
}

// startSecuredCopy returns a cluster that copies topic and "public" back. The user analyst may read the former.
func startSecuredCopy(t *testing.T) (source, c *cluster) {
	source, c = startWithAuthorizer(t), startWithAuthorizer(t)
	source.createTopics(topic, "public")
	source.addACL(allowRead("analyst", topic))
	source.setUser("analyst", 4096)
	c.setUser("analyst", 4096)
	c.forwardTo(source.access())
	c.switchover()
	c.startCopying()
	c.produce(c.local, "before=1")
	source.awaitCommitted("before=1")
	return source, c
}

func TestRecordsWaitForTheirAccessRules(t *testing.T) {
	t.Parallel()
	deny := func(c *cluster) { c.addACL(denyRead("analyst", "*")) }
	revoke := func(c *cluster) { c.removeACL(allowRead("analyst", topic)) }
	remove := func(c *cluster) { c.setUser("analyst", 0) }
	for command, change := range map[string]struct{ here, there func(*cluster) }{
		"--deny-principal":                {deny, deny},
		"--remove --force --topic events": {revoke, revoke},
		"--delete-config SCRAM-SHA-256":   {remove, remove},
		"iterations=4097":                 {func(c *cluster) { c.setUser("analyst", 4096) }, func(c *cluster) { c.setUser("analyst", 4097) }},
	} {
		t.Run(command, func(t *testing.T) {
			t.Parallel()
			source, c := startSecuredCopy(t)
			change.here(c)
			c.produce(c.local, "secret=1")
			c.produceTo("public", "later")
			testwait.NoError(t, func() error { return source.has("public", true, "later") })
			c.awaitDescribed("AccessCommands:[kafka-")
			c.objectsToBack(command)
			must(t, source.has(topic, true, "before=1"))

			change.there(source)
			if out := c.back(operations.LinkRequest{}); strings.Contains(out, "$BOOTSTRAP") {
				t.Errorf("the source has the change, but the output is %s", out)
			}
			must(t, source.has(topic, true, "before=1 secret=1"))
		})
	}
}

func TestLinkAppliesOnlyTheAccessChangesOfItsCluster(t *testing.T) {
	t.Parallel()
	source, c := startSecuredCopy(t)
	source.addACL(allowRead("resident", "elsewhere"))
	source.setUser("resident", 4096)
	c.removeACL(allowRead("analyst", topic))
	c.setUser("analyst", 0)
	c.addACL(denyRead("guest", topic))
	c.addACL(allowRead("newcomer", topic))
	_, err := c.admin.AlterClientQuotas(t.Context(), []kadm.AlterClientQuotaEntry{
		{Entity: kadm.ClientQuotaEntity{{Type: "user", Name: new("newcomer")}, {Type: "client-id"}}, Ops: []kadm.AlterClientQuotaOp{{Key: "producer_byte_rate", Value: 1e6}}},
	})
	must(t, err)
	c.produce(c.local, "secret=1")
	c.accepts(operations.LinkRequest{Op: "alter", Changed: []string{"apply-access"}, Settings: operations.LinkSettings{ApplyAccess: true}})

	out := c.back(operations.LinkRequest{}, "only the source has the ACL ALLOW READ", "User:resident", "credentials for the user resident")
	if strings.Contains(out, "$BOOTSTRAP") || strings.Contains(out, "analyst") {
		t.Errorf("the link has not made all changes: %s", out)
	}
	must(t, errors.Join(source.has(topic, true, "before=1 secret=1"), source.hasACL(allowRead("analyst", topic), 0), source.hasDenies(1),
		source.hasACL(allowRead("newcomer", topic), 1), source.hasACL(allowRead("resident", "elsewhere"), 1)))
}

func TestCopyToASourceWithoutAnAuthorizerWaitsForConsent(t *testing.T) {
	t.Parallel()
	source, c := startSource(t), startWithAuthorizer(t)
	c.forwardTo(source.access())
	c.switchover()
	c.produce(c.local, "secret=1")
	c.objectsToBack("--skip acls")
	c.accepts(operations.LinkRequest{Op: "alter", Changed: []string{"skip"}, Settings: operations.LinkSettings{Skip: []string{"acls"}}})
	c.back(operations.LinkRequest{}, "received 1 records")
}
