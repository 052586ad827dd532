package remotelog

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/objstore/tier"
	"github.com/streambus/streambus/objstore/timeline"
)

// archivedObjects counts the StreamBus objects that a lifecycle rule has made unreadable. One rule affects many
// objects, so they are reported as one problem for each timeline.
type archivedObjects map[string]archivedCount

type archivedCount struct {
	count int
	first string
}

func (a archivedObjects) add(o objstore.Object) {
	used := strings.Contains(o.Name, "/"+tier.LogFolder) || strings.Contains(o.Name, "/backup/") || strings.Contains(o.Name, "/"+timeline.WALFolder) ||
		strings.HasPrefix(o.Name, timeline.MarkersFolder)
	if !o.Archived || !used {
		return
	}
	root, _, _ := strings.Cut(o.Name, "/")
	a[root] = archivedCount{a[root].count + 1, cmp.Or(a[root].first, o.Name)}
}

func (a archivedObjects) problems() (problems []string) {
	for _, c := range a {
		problems = append(problems, fmt.Sprintf("%s: archived, so consumers and restores cannot read it (archived objects: %d); "+
			"remove the lifecycle rule, and move the objects back to a storage class with immediate access", c.first, c.count))
	}
	return problems
}
