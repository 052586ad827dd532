package link

import (
	"testing"

	"github.com/streambus/streambus/controller"
)

// Release 0.8.0 stored these settings when `link back` had ended.
const settingsAfterBack = `{"from":["127.0.0.1:23551"],"progress":{"switch":{"topics":{"YyMSnGhJQzy2J37RWx2rWQ":[{"end":4}]},"names":{"YyMSnGhJQzy2J37RWx2rWQ":"plain"},"switched":{"YyMSnGhJQzy2J37RWx2rWQ":[{"end":2}]},"producer":0},"back":{"done":true,"topics":{"YyMSnGhJQzy2J37RWx2rWQ":{"name":"plain","id":"YyMSnGhJQzy2J37RWx2rWQ","marks":{"0":{"next":4,"at":4,"records":2,"offsets":{"4":4}}}}}}}}`

func TestProgressOfEarlierReleaseIsKept(t *testing.T) {
	l := &controller.Link{Settings: settingsAfterBack, Deadline: controller.GoingBackDeadline}
	if !hasGoneBack(l) {
		t.Error("the return does not count as complete")
	}
	got := storedOf(l).encode()
	if got != settingsAfterBack {
		t.Errorf("the settings are stored again as %s", got)
	}
}
