package node

import (
	"testing"
	"time"

	"github.com/streambus/streambus/security"
)

func TestHealthForgetsUsersWithUnknownGroups(t *testing.T) {
	var d unknownGroupDenials
	denied := time.Now()
	d.add(denied, security.User("alice"))
	if got := d.users(denied.Add(unknownGroupsTime - time.Second)); len(got) != 1 {
		t.Errorf("health names %q, want alice", got)
	}
	if got := d.users(denied.Add(unknownGroupsTime)); len(got) > 0 {
		t.Errorf("health would still name %q", got)
	}
}
