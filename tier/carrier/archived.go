package carrier

import (
	"fmt"
	"strings"

	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/tier"
	"github.com/streambus/streambus/tier/timeline"
)

// archivedObjects counts the StreamBus objects that a lifecycle rule has made unreadable. One rule affects many
// objects, so they are reported as one problem.
type archivedObjects struct {
	count int
	first string
}

func (a *archivedObjects) add(o objstore.Object) {
	used := strings.Contains(o.Name, "/"+tier.LogFolder) || strings.Contains(o.Name, "/backup/") || strings.Contains(o.Name, "/"+timeline.WALFolder) ||
		strings.HasPrefix(o.Name, timeline.MarkersFolder)
	if !o.Archived || !used {
		return
	}
	if a.count++; a.count == 1 {
		a.first = o.Name
	}
}

func (a *archivedObjects) problems() []string {
	if a.count == 0 {
		return nil
	}
	return []string{fmt.Sprintf("%s: archived, so consumers and restores cannot read it (archived objects: %d); "+
		"remove the lifecycle rule, and move the objects back to a storage class with immediate access", a.first, a.count)}
}
