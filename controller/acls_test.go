package controller

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

// manyACLs returns the events that create a cluster with n ACLs.
func manyACLs(n int) []Event {
	events := []Event{&FeatureChanged{Name: StreambusVersion, Level: newestLevel, Epoch: 1}}
	for i := range n {
		events = append(events, &ACLAdded{ID: [16]byte{byte(i >> 16), byte(i >> 8), byte(i)}, ACL: security.ACL{Resource: kmsg.ACLResourceTypeTopic, Name: fmt.Sprint("t", i),
			Pattern: kmsg.ACLResourcePatternTypeLiteral, Principal: "User:alice", Host: "*", Operation: kmsg.ACLOperationRead, Permission: kmsg.ACLPermissionTypeAllow}})
	}
	return events
}

func TestDeleteACLsLimit(t *testing.T) {
	all := security.Filter{Resource: kmsg.ACLResourceTypeAny, Pattern: kmsg.ACLResourcePatternTypeAny, Operation: kmsg.ACLOperationAny, Permission: kmsg.ACLPermissionTypeAny}
	for n, want := range map[int]error{maxEventsPerRequest: nil, maxEventsPerRequest + 1: kafkaproto.ErrInvalidRequest} {
		img, _, err := NewImage().Replay(manyACLs(n))
		if err != nil || img.Rules().Len() != n {
			t.Fatal(err)
		}
		r := NewMachine(img, Defaults{}).Step(time.Time{}, Input{Command: DeleteACLs{Filters: []security.Filter{all, all}}})
		if err := r.Replies[0].Err; !errors.Is(err, want) || (want == nil) != (len(r.Records) == n) {
			t.Errorf("%d ACLs: %v, %d events", n, err, len(r.Records))
		}
	}
}

func TestGroupDenyNeedsAllNodesUpgraded(t *testing.T) {
	for level, want := range map[int16]error{GroupACLLevel - 1: kafkaproto.ErrUnsupportedVersion, GroupACLLevel: nil} {
		img := NewImage()
		img.features = map[string]int16{StreambusVersion: level}
		err := (&decision{img: img}).checkACL(&security.ACL{
			Resource: kmsg.ACLResourceTypeTopic, Name: "t", Pattern: kmsg.ACLResourcePatternTypeLiteral, Principal: "Group:interns", Host: "*",
			Operation: kmsg.ACLOperationRead, Permission: kmsg.ACLPermissionTypeDeny,
		})
		if !errors.Is(err, want) {
			t.Errorf("level %d: %v, want %v", level, err, want)
		}
	}
}
