package controller

import (
	"slices"
	"strings"
	"testing"

	"github.com/streambus/streambus/security"
)

func TestEveryKindOfDeletionIsLogged(t *testing.T) {
	acl := manyACLs(1)[1].(*ACLAdded)
	img, _, err := NewImage().Replay(slices.Concat(manyACLs(1), creationOf(1)))
	if err != nil {
		t.Fatal(err)
	}
	deleting := map[string]Event{
		"TopicDeleted": &TopicDeleted{ID: numberedTopic(1)}, "BrokerUnregistered": &BrokerUnregistered{}, "ACLRemoved": &ACLRemoved{ID: acl.ID},
		"ScramRemoved": &ScramRemoved{}, "TokenRemoved": &TokenRemoved{}, "QuotaChanged": &QuotaChanged{Entity: security.QuotaEntity{}},
		"LinkChanged": &LinkChanged{},
	}
	for name, e := range deleting {
		if notes := deletions(img, []Event{e}); len(notes) != 1 {
			t.Errorf("%s is logged as %v", name, notes)
		}
	}
	for _, name := range eventsOfThePackage(t) {
		if deleting[name] == nil && (strings.HasSuffix(name, "Removed") || strings.HasSuffix(name, "Deleted")) {
			t.Errorf("add %s to deletions and to this test", name)
		}
	}
	if notes := deletions(img, []Event{&QuotaChanged{Value: 1}, &LinkChanged{Link{State: LinkLeading}}}); notes != nil {
		t.Errorf("changes are logged as %v", notes)
	}
}
