package kafkaimport

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"regexp"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/security"
)

// Names and principals are printed without quoting, and may contain commas and parentheses.
var (
	listedResource = regexp.MustCompile("^Current ACLs for resource `" + `ResourcePattern\(resourceType=(\w+), name=(.*), patternType=(\w+)\)` + "`:$")
	listedEntry    = regexp.MustCompile(`^\(principal=(.*), host=(.*), operation=(\w+), permissionType=(\w+)\)$`)
)

// AddListedACLs adds the ACLs in the output of `kafka-acls --list`. The error is ErrDamaged. Output without ACLs is an error too, because
// a failed command leaves the same.
func (m *Metadata) AddListedACLs(text string) error {
	var resource []string // the current heading
	entries := 0          // below it
	seen := map[string]bool{}
	err := forEachLine(text, func(line string) error {
		heading := listedResource.FindStringSubmatch(line)
		entry := listedEntry.FindStringSubmatch(line)
		switch {
		case seen[line]:
			return errors.New("the resource is listed twice: save the output to a new file")
		case heading != nil && (resource == nil || entries > 0):
			resource = heading
			entries = 0
			seen[line] = true
			return nil
		case entry != nil && resource != nil:
			entries++
			return m.addListedACL(resource, entry)
		}
		return errors.New("unexpected line: save only the standard output of kafka-acls --list, without filters")
	})
	if err == nil && entries == 0 {
		return damaged("the output of kafka-acls --list is empty or truncated: save it again, or pass --acls none if Kafka has no ACLs")
	}
	return err
}

func (m *Metadata) addListedACL(resource, entry []string) error {
	kind, kindErr := kmsg.ParseACLResourceType(resource[1])
	pattern, patternErr := kmsg.ParseACLResourcePatternType(resource[3])
	operation, operationErr := kmsg.ParseACLOperation(entry[3])
	permission, permissionErr := kmsg.ParseACLPermissionType(entry[4])
	id := sha256.Sum256([]byte(resource[0] + entry[0])) // ZooKeeper has no ids, and all nodes should derive the same
	m.security = append(m.security, &controller.ACLAdded{ID: [16]byte(id[:]), ACL: security.ACL{
		Resource: kind, Name: resource[2], Pattern: pattern, Principal: entry[1], Host: entry[2], Operation: operation, Permission: permission,
	}})
	return cmp.Or(kindErr, patternErr, operationErr, permissionErr, checkPrintedNames(resource[2], entry[1]))
}
