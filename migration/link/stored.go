package link

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/migration/link/wire"
)

// stored is the JSON in controller.Link.Settings. Fields may be added but never renamed.
type stored struct {
	wire.LinkSettings
	Progress progress `json:"progress,omitzero"` // must be last; see withoutProgress
}

// progress is the part that brokers write during a migration. Release 0.6.0 ignores it.
type progress struct {
	Users  importedUsers `json:"users,omitzero"`
	Switch *switchRecord `json:"switch,omitempty"`
	Back   *backRecord   `json:"back,omitempty"`
	// SharedUsers has the sorted hashes of the credentials whose users the source has had too; see revokeDeletedUsers.
	SharedUsers []int64 `json:"shared_users,omitempty"`
}

func storedOf(l *controller.Link) (s stored) {
	_ = json.Unmarshal([]byte(l.Settings), &s) // source.open reports invalid settings
	return s
}

func (s stored) encode() string {
	text, _ := json.Marshal(s) // no field can fail
	return string(text)
}

// withoutProgress returns the part of a link's settings whose change restarts the link. The separator cannot occur in a
// JSON string, where quotes are escaped.
func withoutProgress(settings string) string {
	before, _, _ := strings.Cut(strings.TrimSuffix(settings, "}"), `,"progress":`)
	return before
}

// updateProgress changes the link's progress. It calls change again if the link was modified concurrently.
func (s *source) updateProgress(ctx context.Context, change func(*progress)) error {
	return s.retry(ctx, settleTimeout, func() error {
		l := s.Quorum.Image().Link(s.opened.Name)
		if l == nil || l.Peer != s.opened.Peer {
			return fmt.Errorf("link %s was deleted", s.opened.Name)
		}
		next := storedOf(l)
		change(&next.Progress)
		c := controller.AlterLink{Link: *l}
		c.Link.Settings = next.encode()
		return s.alter(ctx, c)
	})
}
