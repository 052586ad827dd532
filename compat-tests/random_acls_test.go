package compat

import (
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	randomACLRounds = 10
	randomACLUsers  = 100
	randomACLTopics = 100
)

// TestRandomACLsMatchKafka creates random ACLs for each of 100 users and for the wildcard principal, in ten rounds. It compares each user's
// access to 100 topics (the number of visible topics and a checksum of the authorized operations) with testdata/random_acls.txt, which is
// recorded from Apache Kafka (-record-transcripts).
func TestRandomACLsMatchKafka(t *testing.T) {
	parallel(t)
	r := rand.New(rand.NewPCG(17, 4))
	var users []string
	for i := range randomACLUsers {
		users = append(users, fmt.Sprintf("u%d", i))
	}
	b, sasl := startWithUsers(t, users, "super.users=User:ANONYMOUS")
	topics := randomNames(r, randomACLTopics)
	admin := kadm.NewClient(openClient(t, b))
	if made, err := admin.CreateTopics(t.Context(), 1, 1, nil, topics...); err != nil || made.Error() != nil {
		t.Fatal(err, made.Error())
	}
	wires := map[string]*wire{}
	for _, user := range users {
		wires[user] = logIn(t, sasl, user)
	}
	var out strings.Builder
	for round := range randomACLRounds {
		var all []kmsg.CreateACLsRequestCreation
		for range r.IntN(20) {
			all = append(all, randomACL(r, topics, "*"))
		}
		for _, user := range users {
			for range 1 + r.IntN(12) {
				all = append(all, randomACL(r, topics, user))
			}
		}
		replaceACLs(t, b, all)
		for _, user := range users {
			req := kmsg.NewPtrMetadataRequest()
			req.Version, req.Topics, req.IncludeTopicAuthorizedOperations = 9, nil, true
			var seen []string
			for _, topic := range wires[user].must(t, req).(*kmsg.MetadataResponse).Topics {
				seen = append(seen, fmt.Sprintf("%s %x", *topic.Topic, topic.AuthorizedOperations))
			}
			slices.Sort(seen)
			sum := sha256.Sum256([]byte(strings.Join(seen, "\n")))
			fmt.Fprintf(&out, "%d %s %d %x\n", round, user, len(seen), sum[:6])
		}
	}
	compareRecorded(t, "testdata/random_acls.txt", out.String(), compareTranscripts)
}

// randomNames are many of which one begins with another.
func randomNames(r *rand.Rand, n int) (names []string) {
	for len(names) < n {
		name := make([]byte, 1+r.IntN(6))
		for i := range name {
			name[i] = "abc"[r.IntN(3)]
		}
		if !slices.Contains(names, string(name)) {
			names = append(names, string(name))
		}
	}
	return names
}

func randomACL(r *rand.Rand, topics []string, user string) kmsg.CreateACLsRequestCreation {
	pick := func(from ...string) string { return from[r.IntN(len(from))] }
	name := pick(topics...)
	switch r.IntN(8) {
	case 0:
		name = "*"
	case 1, 2, 3:
		name = name[:1+r.IntN(len(name))] + "~"
	}
	permission := pick("allow", "allow", "deny")
	if user == "*" {
		permission = pick("allow", "allow", "allow", "deny")
	}
	operation := pick("read", "write", "create", "delete", "alter", "describe", "describe_configs", "alter_configs", "describe", "all")
	host := pick("*", "*", "*", "127.0.0.1", "127.0.0.0/8", "10.0.0.1", "10.0.0.0/8", "fe80::/10")
	return aclOf(strings.Join([]string{"topic:" + name, "User:" + user, host, operation, permission}, " "))
}

// replaceACLs returns when the broker knows the new ones.
func replaceACLs(t *testing.T, b *broker, all []kmsg.CreateACLsRequestCreation) {
	t.Helper()
	w := openWire(t, b.addr)
	remove := kmsg.NewPtrDeleteACLsRequest()
	remove.Version, remove.Filters = 3, []kmsg.DeleteACLsRequestFilter{{ResourceType: kmsg.ACLResourceTypeAny, ResourcePatternType: kmsg.ACLResourcePatternTypeAny, Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny}}
	w.must(t, remove)
	awaitACLs(t, w, 0)
	create := kmsg.NewPtrCreateACLsRequest()
	create.Version, create.Creations = 3, all
	different := map[string]bool{}
	for i, result := range w.must(t, create).(*kmsg.CreateACLsResponse).Results {
		if result.ErrorCode != 0 {
			t.Fatalf("%+v: %+v", all[i], result)
		}
		different[fmt.Sprint(all[i])] = true
	}
	awaitACLs(t, w, len(different))
}

func awaitACLs(t *testing.T, w *wire, n int) {
	t.Helper()
	list := kmsg.NewPtrDescribeACLsRequest()
	list.Version, list.ResourceType, list.ResourcePatternType, list.Operation, list.PermissionType = 3, kmsg.ACLResourceTypeAny, kmsg.ACLResourcePatternTypeAny, kmsg.ACLOperationAny, kmsg.ACLPermissionTypeAny
	eventually(t, fmt.Sprintf("the broker knows %d ACLs", n), func() bool {
		known := 0
		for _, resource := range w.must(t, list).(*kmsg.DescribeACLsResponse).Resources {
			known += len(resource.ACLs)
		}
		return known == n
	})
}
