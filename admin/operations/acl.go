package operations

import (
	"cmp"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// ACL allows or denies a principal an operation on resources. All names are Kafka's, in upper case. In a filter, an empty field matches any
// value.
type ACL struct {
	ResourceType string `json:"resourceType"` // TOPIC, GROUP, CLUSTER, TRANSACTIONAL_ID, DELEGATION_TOKEN or USER
	ResourceName string `json:"resourceName"`
	PatternType  string `json:"patternType"` // LITERAL or PREFIXED; in a filter also ANY and MATCH
	Principal    string `json:"principal"`   // User:alice, or User:* for all users
	Host         string `json:"host"`        // an address, a range such as 10.0.0.0/8 (Kafka 4.4), or *
	Operation    string `json:"operation"`
	Permission   string `json:"permission"` // ALLOW or DENY
}

// clusterName is the name of the only resource of type CLUSTER.
const clusterName = "kafka-cluster"

// twoPhaseCommit is an operation on transactional ids that package kmsg has no name for (KIP-939).
const twoPhaseCommit kmsg.ACLOperation = 15

// aclOperations has the operations of each type of resource. ALL is allowed for each, too.
var aclOperations = map[string][]string{
	"TOPIC":            {"ALTER", "ALTER_CONFIGS", "CREATE", "DELETE", "DESCRIBE", "DESCRIBE_CONFIGS", "READ", "WRITE"},
	"GROUP":            {"ALTER_CONFIGS", "DELETE", "DESCRIBE", "DESCRIBE_CONFIGS", "READ"},
	"CLUSTER":          {"ALTER", "ALTER_CONFIGS", "CLUSTER_ACTION", "CREATE", "DESCRIBE", "DESCRIBE_CONFIGS", "IDEMPOTENT_WRITE"},
	"TRANSACTIONAL_ID": {"DESCRIBE", "TWO_PHASE_COMMIT", "WRITE"},
	"DELEGATION_TOKEN": {"DESCRIBE"},
	"USER":             {"CREATE_TOKENS", "DESCRIBE_TOKENS"},
}

// ACLOperations are the names of all operations.
var ACLOperations = func() []string {
	all := []string{"ALL"}
	for _, list := range aclOperations {
		all = append(all, list...)
	}
	slices.Sort(all)
	return slices.Compact(all)
}()

// ACLPatterns are the ways in which the name of an ACL is compared with that of a resource. The last two are for selecting ACLs only.
var ACLPatterns = []string{"literal", "prefixed", "any", "match"}

func operationName(o kmsg.ACLOperation) string {
	if o == twoPhaseCommit {
		return "TWO_PHASE_COMMIT"
	}
	return o.String()
}

// operationCode is 0 for an operation that is not known.
func operationCode(name string) kmsg.ACLOperation {
	if name == "TWO_PHASE_COMMIT" {
		return twoPhaseCommit
	}
	o, _ := kmsg.ParseACLOperation(name)
	return o
}

// resource returns the fields of an ACL that identify its resource.
func (a ACL) resource() ACL {
	return ACL{ResourceType: a.ResourceType, ResourceName: a.ResourceName, PatternType: a.PatternType}
}

// selects reports whether b has the principal, host, operation and permission of a, ignoring the fields that are empty in a.
func (a ACL) selects(b ACL) bool {
	for _, f := range [][2]string{{a.Principal, b.Principal}, {a.Host, b.Host}, {a.Operation, b.Operation}, {a.Permission, b.Permission}} {
		if f[0] != "" && f[0] != f[1] {
			return false
		}
	}
	return true
}

func compareACLs(a, b ACL) int {
	return cmp.Or(cmp.Compare(a.ResourceType, b.ResourceType), cmp.Compare(a.ResourceName, b.ResourceName), cmp.Compare(a.PatternType, b.PatternType),
		cmp.Compare(a.Principal, b.Principal), cmp.Compare(a.Permission, b.Permission), cmp.Compare(a.Operation, b.Operation), cmp.Compare(a.Host, b.Host))
}

// ACLList is sorted by resource, then by principal.
type ACLList []ACL

// ACLChange is an ACL and its outcome: added, existed, removed, or selected (a dry run found it).
type ACLChange struct {
	ACL
	Change string `json:"change"`
}

// ACLChanges are in the order of ACLList.
type ACLChanges []ACLChange

// principalOf adds the type of a principal that is given by its name alone.
func principalOf(text string) (string, error) {
	text = strings.TrimSpace(text)
	if text == "" || strings.HasPrefix(text, ":") {
		return "", Usagef("invalid principal %q: expected User:NAME", text)
	}
	if !strings.Contains(text, ":") {
		text = "User:" + text
	}
	return text, nil
}
