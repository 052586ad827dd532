// Package changes describes for the audit log what a request changed: one entry for each resource and outcome. It never includes a secret.
//
// changes.go collects entries and chooses the description by request type; the other files have the descriptions.
package changes

import (
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security/audit"
)

const (
	maxNameBytes  = 512
	maxValueBytes = 1024
	// maxUnapplied limits the details collected for changes that were rejected or only validated, because a client
	// needs no permission to cause those.
	maxUnapplied = 1000
)

// Change is one line of the audit log. A resource with many details has several.
type Change struct {
	Resource string // names, separated by commas
	Detail   string // items, separated by semicolons
	Code     int16  // Kafka's error code
}

// Context supplies information that is in neither the request nor the response.
type Context struct {
	Image   *controller.Image
	TokenID string // the ID of the delegation token that the request names by its HMAC
}

// List is the audit description of one request.
type List struct {
	Changes []Change
	DryRun  bool
	Omitted int // details beyond maxUnapplied

	seen      map[Change]bool // the individual details already added
	open      map[Change]int  // by resource and code: the index of the entry that takes the next detail
	unapplied int
}

func newList() *List { return &List{seen: map[Change]bool{}, open: map[Change]int{}} }

// add records one detail of a resource, unless it is a duplicate.
func (l *List) add(resource string, code int16, format string, args ...any) {
	if l.DryRun || code != 0 && code != kafkaproto.ErrRequestTimedOut.Num {
		if l.unapplied++; l.unapplied > maxUnapplied {
			l.Omitted++
			return
		}
	}
	c := Change{resource, fmt.Sprintf(format, args...), code}
	if l.seen[c] {
		return
	}
	l.seen[c] = true
	const separator = "; "
	key := Change{Resource: resource, Code: code}
	if i, ok := l.open[key]; ok && len(l.Changes[i].Detail)+len(separator)+len(c.Detail) <= audit.MaxDetailBytes {
		l.Changes[i].Detail += separator + c.Detail
		return
	}
	l.open[key] = len(l.Changes)
	l.Changes = append(l.Changes, c)
}

// names joins the names of a resource, and truncates a long list. The details repeat the names that are lost.
func names(all ...string) string {
	for i := range all {
		all[i] = audit.Truncate(all[i], maxNameBytes)
	}
	return audit.Truncate(strings.Join(all, ","), audit.MaxFieldBytes)
}

func textOr(text *string, otherwise string) string {
	if text == nil {
		return otherwise
	}
	return *text
}

type partition struct {
	topic string
	index int32
}

// outcomes maps resources to their error codes in a response.
type outcomes[K comparable] map[K]int16

// set records a resource's error code. If a request names a resource twice, success wins, so that a rejected duplicate
// cannot hide a change.
func (o outcomes[K]) set(resource K, code int16) {
	if _, ok := o[resource]; !ok || code == 0 {
		o[resource] = code
	}
}

// Describe returns the changes that a request made or attempted, or nil if its type changes nothing.
func Describe(request kmsg.Request, response kmsg.Response, c Context) *List {
	l := newList()
	switch req := request.(type) {
	case *kmsg.CreateTopicsRequest:
		l.createTopics(req, response.(*kmsg.CreateTopicsResponse))
	case *kmsg.DeleteTopicsRequest:
		l.deleteTopics(response.(*kmsg.DeleteTopicsResponse))
	case *kmsg.CreatePartitionsRequest:
		l.createPartitions(req, response.(*kmsg.CreatePartitionsResponse))
	case *kmsg.DeleteRecordsRequest:
		l.deleteRecords(req, response.(*kmsg.DeleteRecordsResponse))
	case *kmsg.ElectLeadersRequest:
		l.electLeaders(req, response.(*kmsg.ElectLeadersResponse))
	case *kmsg.AlterPartitionAssignmentsRequest:
		l.alterPartitionAssignments(req, response.(*kmsg.AlterPartitionAssignmentsResponse))
	case *kmsg.AlterReplicaLogDirsRequest:
		l.alterReplicaLogDirs(req, response.(*kmsg.AlterReplicaLogDirsResponse))
	case *kmsg.WriteTxnMarkersRequest:
		l.writeTxnMarkers(req, response.(*kmsg.WriteTxnMarkersResponse))
	case *kmsg.DeleteGroupsRequest:
		l.deleteGroups(response.(*kmsg.DeleteGroupsResponse))
	case *kmsg.LeaveGroupRequest:
		l.leaveGroup(req, response.(*kmsg.LeaveGroupResponse))
	case *kmsg.OffsetCommitRequest:
		l.offsetCommit(req, response.(*kmsg.OffsetCommitResponse), c.Image)
	case *kmsg.OffsetDeleteRequest:
		l.offsetDelete(req, response.(*kmsg.OffsetDeleteResponse))
	case *kmsg.AlterShareGroupOffsetsRequest:
		l.alterShareGroupOffsets(req, response.(*kmsg.AlterShareGroupOffsetsResponse))
	case *kmsg.DeleteShareGroupOffsetsRequest:
		l.deleteShareGroupOffsets(req, response.(*kmsg.DeleteShareGroupOffsetsResponse))
	case *kmsg.AlterConfigsRequest:
		l.alterConfigs(req, response.(*kmsg.AlterConfigsResponse))
	case *kmsg.IncrementalAlterConfigsRequest:
		l.incrementalAlterConfigs(req, response.(*kmsg.IncrementalAlterConfigsResponse))
	case *kmsg.CreateACLsRequest:
		l.createACLs(req, response.(*kmsg.CreateACLsResponse))
	case *kmsg.DeleteACLsRequest:
		l.deleteACLs(req, response.(*kmsg.DeleteACLsResponse))
	case *kmsg.AlterClientQuotasRequest:
		l.alterClientQuotas(req, response.(*kmsg.AlterClientQuotasResponse))
	case *kmsg.AlterUserSCRAMCredentialsRequest:
		l.alterUserSCRAMCredentials(req, response.(*kmsg.AlterUserSCRAMCredentialsResponse))
	case *kmsg.CreateDelegationTokenRequest:
		l.createDelegationToken(req, response.(*kmsg.CreateDelegationTokenResponse))
	case *kmsg.UpdateFeaturesRequest:
		l.updateFeatures(req, response.(*kmsg.UpdateFeaturesResponse))
	case *kmsg.RenewDelegationTokenRequest:
		resp := response.(*kmsg.RenewDelegationTokenResponse)
		l.tokenExpiry(c.TokenID, resp.ErrorCode, resp.ExpiryTimestamp)
	case *kmsg.ExpireDelegationTokenRequest:
		resp := response.(*kmsg.ExpireDelegationTokenResponse)
		l.tokenExpiry(c.TokenID, resp.ErrorCode, resp.ExpiryTimestamp)
	case *kmsg.UnregisterBrokerRequest:
		l.add(fmt.Sprint(req.BrokerID), response.(*kmsg.UnregisterBrokerResponse).ErrorCode, "broker %d", req.BrokerID)
	case *kmsg.UnregisterControllerRequest:
		l.add(fmt.Sprint(req.ControllerID), response.(*kmsg.UnregisterControllerResponse).ErrorCode, "controller %d", req.ControllerID)
	case *kmsg.AddRaftVoterRequest:
		l.add(fmt.Sprint(req.VoterID), response.(*kmsg.AddRaftVoterResponse).ErrorCode, "voter %d", req.VoterID)
	case *kmsg.RemoveRaftVoterRequest:
		l.add(fmt.Sprint(req.VoterID), response.(*kmsg.RemoveRaftVoterResponse).ErrorCode, "voter %d", req.VoterID)
	default:
		return nil
	}
	return l
}
