package diskless

import (
	"strings"
	"testing"

	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/objstore"
)

func TestVerifyReportsCorruptObjects(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		store := newCluster(t).service().o.Store
		intact := objectHeader + string(batch(1)) + string(batch(2))
		deleted, foreign := "root/"+objectID{epoch: 99}.name(), "root/wal/notes.txt"
		put := func(name, content string) {
			if _, err := store.Put(t.Context(), name, strings.NewReader(content), objstore.Absent); err != nil {
				t.Fatal(err)
			}
		}
		put(foreign, "text")
		for i, c := range []struct {
			what, content string
			problems      int
		}{
			{"intact", intact, 0},
			{"a probe", objectHeader, 0},
			{"empty", "", 1},
			{"wrong header", "x" + intact[1:], 1},
			{"truncated", intact[:len(intact)-1], 1},
			{"wrong last byte", intact[:len(intact)-1] + "x", 1},
		} {
			name := "root/" + objectID{epoch: uint32(i + 1)}.name()
			put(name, c.content)
			problems, err := Verify(t.Context(), store, []string{deleted, name, foreign}, func(int64) {})
			if err != nil || len(problems) != c.problems || c.problems > 0 && !strings.HasPrefix(problems[0], name) {
				t.Errorf("%s: problems %q, error %v", c.what, problems, err)
			}
		}
	})
}
