package clustertest

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/extension"
	"github.com/streambus/streambus/internal/extension/aclexplain"
	"github.com/streambus/streambus/internal/health"
	"github.com/streambus/streambus/internal/testing/bubble"
)

// allow gives a principal every right, so that only a DENY can stop it.
func (f *authFixture) allow(principal string) {
	_, err := f.admin.CreateACLs(f.t.Context(), everything().Allow(principal))
	failOn(f.t, err)
	f.node.CatchUp(f.t.Context())
}

// usersWithUnknownGroups returns the details of the health finding groups_unknown.
func (f *authFixture) usersWithUnknownGroups() (details string) {
	time.Sleep(10 * time.Second) // reports are cached
	report, err := f.node.Monitor.Report(f.t.Context(), health.Options{})
	failOn(f.t, err)
	for _, finding := range report.Findings {
		if finding.Check == "groups_unknown" {
			details += fmt.Sprint(finding.Objects)
		}
	}
	return details
}

func TestGroupDenyAppliesToTokenWithoutClaim(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		p := startProvider(t)
		f := startGroupFixture(t, append(p.settings(), "audit.file=audit.log")...)
		f.expect("that no ACL allows", p.bearer(claims{"sub": "guest", "realm": nil}), accessDenied)
		f.allow("User:*")
		missing := p.bearer(claims{"realm": nil})
		f.expect("without the claim", missing, accessDenied)
		f.expect("without the claim in the ID token", p.session(f, claims{"realm": nil}), accessDenied)
		none := claims{"sub": "bob", "realm": claims{"groups": []string{}}}
		f.expect("with an empty list", p.bearer(none), accessGranted)
		none[accessClaims] = claims{"sub": "bob", "realm": nil}
		f.expect("with an empty list only in the ID token", p.session(f, none), accessGranted)
		if got := f.usersWithUnknownGroups(); !strings.Contains(got, "User:alice") || strings.Contains(got, "guest") || strings.Contains(got, "bob") {
			t.Errorf("health names %q, want only alice", got)
		}
		log, err := f.disk.ReadFile("audit.log")
		failOn(t, err)
		if !regexp.MustCompile(`User:alice.*groups are unknown`).Match(log) || regexp.MustCompile(`User:guest.*groups are unknown`).Match(log) {
			t.Errorf("the audit log must give the reason only for alice: %s", log)
		}

		_, err = f.admin.DeleteACLs(t.Context(), everything().Deny("Group:interns").DenyHosts())
		failOn(t, err)
		f.node.CatchUp(t.Context())
		f.expect("without the claim, where no group is denied", missing, accessGranted)
	})
}

func TestExplainNamesUnknownGroups(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		p := startProvider(t)
		f := startAuthFixture(t, "SASL_SSL", p.settings()...)
		_, err := f.admin.CreateACLs(t.Context(), kadm.NewACLs().Topics("payroll").ResourcePatternType(kadm.ACLPatternLiteral).
			Operations(kadm.OpRead).Deny("Group:interns"))
		failOn(t, err)
		f.node.CatchUp(t.Context())
		token := p.bearer(claims{"realm": nil})
		c, err := kgo.NewClient(kgo.SeedBrokers(f.address("CLIENT")), kgo.SASL(token.mechanism), dialTLS(t, f.tlsConfig(t, token)))
		failOn(t, err)
		defer c.Close()
		for topic, denied := range map[string]bool{"payroll": true, "orders": false} {
			var got aclexplain.Result
			req := aclexplain.Request{Operation: int8(kadm.OpRead), ResourceType: int8(kmsg.ACLResourceTypeTopic), ResourceName: topic}
			failOn(t, extension.ExplainACL.Do(t.Context(), c, req, &got))
			if got.Allowed == denied || strings.Contains(got.Reason, "groups are unknown") != denied || (got.ACL.Principal == "Group:interns") != denied {
				t.Errorf("%s: %+v, by %+v", topic, got, got.ACL)
			}
		}
	})
}

func TestMissingClaimCanBeDeclaredEmpty(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		p := startProvider(t)
		f := startGroupFixture(t, append(p.settings(), "sasl.oauthbearer.groups.claim.missing=empty")...)
		f.allow("User:*")
		f.expect("without the claim", p.bearer(claims{"realm": nil}), accessGranted)
		f.expect("with an overage of groups", p.bearer(claims{"realm": nil, "_claim_names": claims{"groups": "src1"}}), accessDenied)
		f.expect("with an overage of groups, but with roles", p.bearer(claims{"hasgroups": true}), accessGranted)
	})
}

func TestGroupDenyAppliesToSubgroupPaths(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		f, p := startOIDCFixture(t)
		_, err := f.admin.CreateACLs(t.Context(), everything().Deny("Group:/interns"))
		failOn(t, err)
		f.allow("Group:/staff")
		in := func(groups ...string) testCredential { return p.bearer(claims{"realm": claims{"groups": groups}}) }
		f.expect("in a subgroup of a denied group", in("/staff", "/interns/summer"), accessDenied)
		f.allow("Group:/staff,/interns")
		f.expect("with joined names", p.bearer(claims{"realm": claims{"groups": "/staff,/interns"}}), accessDenied)
		f.expect("in a group with a longer name", in("/staff", "/internships"), accessGranted)
		f.expect("in a subgroup of an allowed group", in("/staff/paris"), accessDenied)
	})
}

func TestGroupDenyAppliesToNestedMembersByDefault(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		f, d := startLDAPFixture(t, "super.users=User:broker;Group:admins")
		d.set("summer", "", "seasonal")
		d.set("seasonal", "", "interns", "summer")
		d.set("team", "", "staff", "admins")
		f.expect("in a subgroup of a denied group", d.set("bob", "secret", "staff", "summer"), accessDenied)
		f.expect("in a subgroup of an allowed group", d.set("carol", "secret", "team"), accessDenied)
		sessions := f.expect("in a subgroup that is not denied", d.set("alice", "secret", "staff", "team"), accessGranted)
		d.set("team", "", "interns")
		f.expectDemotion(plainCredential("alice", "secret"), sessions)
	})
}

func TestGroupDenyAppliesIfTheDirectoryHidesGroups(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		f, d := startLDAPFixture(t)
		f.allow("User:*")
		bob := d.set("bob", "secret", "interns")
		guest := d.set("guest", "secret")
		d.hidden.Store("interns", true)
		f.expect("while no group is readable", bob, accessDenied)

		d.set("alice", "secret", "staff")
		d.memberOf.Store(true)
		f.expect("without a group", guest, accessGranted)
		f.expect("of a readable group", plainCredential("alice", "secret"), accessGranted)
		f.expect("of a readable and a hidden group", d.set("carol", "secret", "staff", "interns"), accessDenied)
		if got := f.usersWithUnknownGroups(); !strings.Contains(got, "User:bob") || !strings.Contains(got, "User:carol") {
			t.Errorf("health names %q, want bob and carol", got)
		}
	})
}

func everything() *kadm.ACLBuilder {
	return kadm.NewACLs().Topics("*").Groups("*").Clusters().ResourcePatternType(kadm.ACLPatternLiteral).Operations(kadm.OpAll)
}
