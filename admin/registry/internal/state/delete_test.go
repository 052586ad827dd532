package state

import (
	"slices"
	"strings"
	"testing"
)

func TestPurgeKeepsTheDeletionThatHidesClearedVersions(t *testing.T) {
	m := NewImage()
	replay := func(key, value string) {
		if err := m.Replay(0, Record{[]byte(key), []byte(value)}); err != nil {
			t.Fatal(err)
		}
	}
	removesDeletion := func() bool {
		return slices.ContainsFunc(m.Clone().purge("s", slices.Collect(m.index.versions("s"))), func(r Record) bool {
			return strings.Contains(string(r.Key), string(deleteSubjectKey))
		})
	}
	replay(`{"keytype":"SCHEMA","subject":"s","version":1,"magic":1}`, `{"subject":"s","version":1,"id":1,"schema":"\"int\""}`)
	replay(`{"keytype":"DELETE_SUBJECT","subject":"s","magic":0}`, `{"subject":"s","version":1}`)
	if !removesDeletion() {
		t.Error("the record of the soft deletion stays")
	}
	replay(`{"keytype":"CLEAR_SUBJECT","subject":"s","magic":0}`, `{"subject":"s"}`)
	replay(`{"keytype":"SCHEMA","subject":"s","version":2,"magic":1}`, `{"subject":"s","version":2,"id":2,"schema":"\"long\""}`)
	if removesDeletion() {
		t.Error("version 1 would return after a compaction")
	}
}
