package link

import (
	"encoding/json"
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

// Releases 0.9.0 and 0.10.0 have moved the marks of release 0.8.0.
func TestMovedMarksOfEarlierReleaseAreRead(t *testing.T) {
	const placeholder = `"marks":{"0":{"next":0,"at":9223372036854775807}}`
	for stored, want := range map[string]int{`{"inherited":{"0":{"next":4,"at":4}},` + placeholder + `}`: 1, `{` + placeholder + `}`: 0} {
		var copied topicCopy
		err := json.Unmarshal([]byte(stored), &copied)
		if err != nil || len(copied.Inherited) != want || (want > 0 && copied.Inherited[0].At != 4) {
			t.Errorf("%s is read as %+v, %v", stored, copied, err)
		}
	}
}
