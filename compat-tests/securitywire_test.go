package compat

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// The requests that administer ACLs, quotas and SCRAM users: transcripts in testdata/securitywire.

func TestSecurityAdminAPIsMatchKafka(t *testing.T) {
	b := startBroker(t, "--set", "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "--set", "super.users=User:ANONYMOUS")
	runScenarios(t, b, nil, "securitywire", []wireScenario{{"acls", administeredACLs}, {"quotas", administeredQuotas}, {"scram", administeredScramUsers}})
}

// administer asks. What changes something is known to Kafka's broker a moment after the answer.
func administer(g *transcript, version int16, req kmsg.Request) {
	g.t.Helper()
	g.ask("a", version, req)
	pauseForKafka(200 * time.Millisecond)
}

// aclOf reads "TYPE:NAME PRINCIPAL HOST OPERATION PERMISSION", with ~ behind the name of a prefix.
func aclOf(text string) kmsg.CreateACLsRequestCreation {
	f := strings.Fields(text)
	kind, name, _ := strings.Cut(f[0], ":")
	c := kmsg.CreateACLsRequestCreation{ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral, ResourceName: name, Principal: f[1], Host: f[2]}
	if prefix, ok := strings.CutSuffix(name, "~"); ok {
		c.ResourceName, c.ResourcePatternType = prefix, kmsg.ACLResourcePatternTypePrefixed
	}
	c.ResourceType, _ = kmsg.ParseACLResourceType(kind)
	c.Operation, _ = kmsg.ParseACLOperation(f[3])
	c.PermissionType, _ = kmsg.ParseACLPermissionType(f[4])
	return c
}

func createACLs(g *transcript, version int16, lines ...string) {
	req := kmsg.NewPtrCreateACLsRequest()
	for _, line := range lines {
		req.Creations = append(req.Creations, aclOf(line))
	}
	administer(g, version, req)
}

func describeACLs(g *transcript, version int16, change func(*kmsg.DescribeACLsRequest)) {
	req := kmsg.NewPtrDescribeACLsRequest()
	req.ResourceType, req.ResourcePatternType, req.Operation, req.PermissionType = kmsg.ACLResourceTypeAny, kmsg.ACLResourcePatternTypeAny, kmsg.ACLOperationAny, kmsg.ACLPermissionTypeAny
	change(req)
	administer(g, version, req)
}

func administeredACLs(g *transcript) {
	g.note("what is valid")
	createACLs(g, 3, "topic:orders User:alice * read allow", "topic:orders User:alice * read allow", "topic:o~ User:* 10.0.0.1 write deny", "topic:* User:bob * all allow",
		"group:g User:alice 10.0.0.0/8 read allow", "group:g User:alice fe80::/10 describe allow", "cluster:kafka-cluster User:alice * alter allow", "transactional_id:tx Group:x * write allow",
		"user:User:bob User:alice * create_tokens allow", "delegation_token:id User:alice * describe allow", "topic:orders User:alice somehost read allow")
	createACLs(g, 1, "topic:orders User:carol * read allow")
	createACLs(g, 2)
	g.note("and what is not; an ANY makes Kafka fail with UNKNOWN_SERVER_ERROR for all, and StreamBus names it")
	for _, line := range []string{"cluster:other User:alice * alter allow", "topic: User:alice * read allow", "topic:x alice * read allow", "topic:x User:alice 10.0.0.0/33 read allow", "topic:x User:alice 10.0.0/8 read allow",
		"topic:x User:alice 300.0.0.0/8 read allow", "topic:x User:alice fe80::/x read allow", "topic:x User:alice fe80::/129 read allow", "topic:x User:alice fe80:::/9 read allow",
		"topic:x User:alice ::ffff:1.2.3.4/100 read allow", "topic:x User:alice x/9 read allow"} {
		createACLs(g, 3, line, "topic:orders User:alice * read allow")
	}
	g.note("filters")
	match := func(name string, pattern kmsg.ACLResourcePatternType) func(*kmsg.DescribeACLsRequest) {
		return func(r *kmsg.DescribeACLsRequest) {
			r.ResourceType, r.ResourceName, r.ResourcePatternType = kmsg.ACLResourceTypeTopic, text(name), pattern
		}
	}
	for version := int16(1); version <= 3; version++ {
		describeACLs(g, version, func(*kmsg.DescribeACLsRequest) {})
	}
	for _, pattern := range []kmsg.ACLResourcePatternType{kmsg.ACLResourcePatternTypeAny, kmsg.ACLResourcePatternTypeMatch, kmsg.ACLResourcePatternTypeLiteral, kmsg.ACLResourcePatternTypePrefixed} {
		for _, name := range []string{"orders", "o", "*"} {
			describeACLs(g, 3, match(name, pattern))
		}
	}
	describeACLs(g, 3, func(r *kmsg.DescribeACLsRequest) { r.Principal = text("User:alice") })
	describeACLs(g, 3, func(r *kmsg.DescribeACLsRequest) {
		r.Host, r.PermissionType = text("10.0.0.1"), kmsg.ACLPermissionTypeDeny
	})
	describeACLs(g, 3, func(r *kmsg.DescribeACLsRequest) { r.Operation = kmsg.ACLOperationAll })
	g.note("deletion")
	filter := func(resource kmsg.ACLResourceType, name *string, pattern kmsg.ACLResourcePatternType, principal *string) kmsg.DeleteACLsRequestFilter {
		return kmsg.DeleteACLsRequestFilter{ResourceType: resource, ResourceName: name, ResourcePatternType: pattern, Principal: principal, Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny}
	}
	for _, filters := range [][]kmsg.DeleteACLsRequestFilter{
		{filter(kmsg.ACLResourceTypeTopic, text("orders"), kmsg.ACLResourcePatternTypeLiteral, nil), filter(kmsg.ACLResourceTypeTopic, nil, kmsg.ACLResourcePatternTypeAny, text("User:carol")), filter(kmsg.ACLResourceTypeTopic, text("none"), kmsg.ACLResourcePatternTypeLiteral, nil)},
		{filter(kmsg.ACLResourceTypeAny, nil, kmsg.ACLResourcePatternTypeMatch, nil)},
		{filter(kmsg.ACLResourceTypeAny, nil, kmsg.ACLResourcePatternTypeAny, nil)},
	} {
		req := kmsg.NewPtrDeleteACLsRequest()
		req.Filters = filters
		administer(g, 3, req)
	}
}

// quotaOf reads "user=a,client-id=* key=value key": a star is null, a key without a value is removed.
func quotaOf(line string) (e kmsg.AlterClientQuotasRequestEntry) {
	f := strings.Fields(line)
	for _, part := range strings.Split(f[0], ",") {
		kind, name, _ := strings.Cut(part, "=")
		p := kmsg.AlterClientQuotasRequestEntryEntity{Type: kind}
		if name != "*" {
			p.Name = &name
		}
		if kind != "none" {
			e.Entity = append(e.Entity, p)
		}
	}
	for _, w := range f[1:] {
		key, value, set := strings.Cut(w, "=")
		op := kmsg.AlterClientQuotasRequestEntryOp{Key: key, Remove: !set}
		if value == "NaN" {
			op.Value = math.NaN()
		} else {
			fmt.Sscan(value, &op.Value)
		}
		e.Ops = append(e.Ops, op)
	}
	return e
}

func administeredQuotas(g *transcript) {
	alter := func(version int16, validateOnly bool, lines ...string) {
		req := kmsg.NewPtrAlterClientQuotasRequest()
		req.ValidateOnly = validateOnly
		for _, line := range lines {
			req.Entries = append(req.Entries, quotaOf(line))
		}
		administer(g, version, req)
	}
	describe := func(strict bool, components ...kmsg.DescribeClientQuotasRequestComponent) {
		req := kmsg.NewPtrDescribeClientQuotasRequest()
		req.Strict, req.Components = strict, components
		administer(g, 1, req)
	}
	g.note("what is valid")
	alter(1, false, "user=alice producer_byte_rate=1000 consumer_byte_rate=2000", "user=alice,client-id=app request_percentage=12.5", "user=*,client-id=* controller_mutation_rate=0.5", "client-id=* producer_byte_rate=5",
		"ip=10.0.0.1 connection_creation_rate=7", "ip=* connection_creation_rate=9", "user=bob producer_byte_rate")
	alter(0, false, "user=alice consumer_byte_rate")
	alter(1, true, "user=alice producer_byte_rate=1")
	g.note("and what is not")
	alter(1, false, "user=u1 producer_byte_rate=0", "user=u2 producer_byte_rate=-1", "user=u3 producer_byte_rate=1.5", "user=u4 producer_byte_rate=1e19", "user=u5 nonsense=1", "user=u6 connection_creation_rate=1",
		"ip=10.0.0.2 producer_byte_rate=1", "ip=10.0.0.3 connection_creation_rate=3000000000", "ip=10.0.0.4 connection_creation_rate=0.5", "host=h producer_byte_rate=1",
		"user= producer_byte_rate=1", "none producer_byte_rate=1", "user=u8 producer_byte_rate=1 consumer_byte_rate=-1", "ip=no.such.host.invalid connection_creation_rate=1", "user=u9 producer_byte_rate=NaN")
	alter(1, false, "user=twice producer_byte_rate=1", "user=twice producer_byte_rate=2")
	g.note("filters")
	match := func(kind string, how kmsg.QuotasMatchType, name *string) kmsg.DescribeClientQuotasRequestComponent {
		return kmsg.DescribeClientQuotasRequestComponent{EntityType: kind, MatchType: how, Match: name}
	}
	describe(false)
	describe(true)
	for _, strict := range []bool{false, true} {
		describe(strict, match("user", 0, text("alice")))
		describe(strict, match("user", 1, nil))
		describe(strict, match("user", 2, nil))
		describe(strict, match("user", 2, nil), match("client-id", 2, nil))
		describe(strict, match("ip", 2, nil))
	}
	describe(false, match("user", 0, nil))
	describe(false, match("user", 1, text("a")))
	describe(false, match("user", 2, text("a")))
	describe(false, match("user", 3, nil))
	describe(false, match("", 2, nil))
	describe(false, match("host", 2, nil))
	describe(false, match("user", 2, nil), match("user", 1, nil))
	describe(false, match("user", 2, nil), match("ip", 1, nil))
}

func administeredScramUsers(g *transcript) {
	alter := func(remove []string, set ...string) {
		req := kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
		for _, line := range remove {
			d := kmsg.AlterUserSCRAMCredentialsRequestDeletion{}
			fmt.Sscan(line, &d.Name, &d.Mechanism)
			req.Deletions = append(req.Deletions, d)
		}
		for _, line := range set {
			u := kmsg.AlterUserSCRAMCredentialsRequestUpsertion{Salt: []byte("salt"), SaltedPassword: []byte("salted")}
			fmt.Sscan(line, &u.Name, &u.Mechanism, &u.Iterations)
			if u.Name == "-" {
				u.Name = ""
			}
			req.Upsertions = append(req.Upsertions, u)
		}
		administer(g, 0, req)
	}
	describe := func(users ...string) {
		req := kmsg.NewPtrDescribeUserSCRAMCredentialsRequest()
		for _, name := range users {
			req.Users = append(req.Users, kmsg.DescribeUserSCRAMCredentialsRequestUser{Name: name})
		}
		administer(g, 0, req)
	}
	describe()
	alter([]string{"nobody 1"}, "alice 1 4096", "bob 2 16384", "few 1 4095", "many 1 16385", "other 3 4096", "- 1 4096", "twice 1 4096", "twice 2 4096")
	alter(nil, "alice 2 8192")
	describe()
	describe("alice", "carol", "bob", "bob")
	alter([]string{"alice 1", "bob 1", "alice 2"})
	alter([]string{"alice 1"}, "bob 2 4096")
	alter([]string{"bob 2"}, "bob 1 4096")
	describe()
}
