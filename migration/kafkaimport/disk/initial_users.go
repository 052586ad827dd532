package disk

import (
	"fmt"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/security"
)

const initialUsersKey = "cluster.scram.users"

// WithInitialUsers adds the users of --add-scram to imported metadata, and returns a note for each one that it skips.
//
// It never replaces a credential. Users from the environment are added only if Kafka has none: container images derive them from the
// variables with which Kafka was once formatted, so they may have been deleted since.
func (l *Layout) WithInitialUsers(image *controller.Image) (_ *controller.Image, notes []string, err error) {
	users, err := security.ParseScramUsers(l.config.Secret(initialUsersKey).Reveal(), func() []byte {
		return fmt.Appendf(nil, "%016x%016x", l.env.Rand.Uint64(), l.env.Rand.Uint64())
	})
	if err != nil {
		return image, nil, fmt.Errorf("%s (--add-scram): %w", initialUsersKey, err)
	}
	mayBeDeleted := l.config.Origin(initialUsersKey) == config.OriginEnvironment && countCredentials(image) > 0
	var events []controller.Event
	for _, u := range users {
		switch {
		case image.ScramCredential(u.Name, u.Mechanism) != nil:
			notes = append(notes, fmt.Sprintf("initial user %s keeps its imported %v password", u.Name, u.Mechanism))
		case mayBeDeleted:
			notes = append(notes, fmt.Sprintf("initial user %s from the environment is skipped, because Kafka may have deleted it: --add-scram adds it", u.Name))
		default:
			events = append(events, &controller.ScramSet{User: controller.ScramUser{Name: u.Name, Mechanism: u.Mechanism}, Credential: u.Credential})
		}
	}
	if len(events) > 0 {
		image, _, err = image.Replay(events)
	}
	return image, notes, err
}

func countCredentials(image *controller.Image) (n int) {
	for range image.ScramCredentials() {
		n++
	}
	return n
}
