package link

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/streambus/streambus/config"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/security"
)

// users stores SCRAM keys that the command line has read from Kafka's metadata. Kafka's own request takes a salted password, which can't be had from
// them.
func (s *Service) users(ctx context.Context, r *request) (any, error) {
	notes := []string{fmt.Sprintf("Kafka's metadata has %d SCRAM credentials", len(r.Users))}
	byMechanism := map[security.ScramMechanism][]controller.ScramSet{} // a command may name a user once
	for _, u := range r.Users {
		m := security.ScramMechanism(u.Mechanism)
		if !m.Known() || len(u.Salt) == 0 || len(u.StoredKey) == 0 || len(u.StoredKey) != len(u.ServerKey) {
			return nil, fmt.Errorf("user %s has invalid SCRAM credentials", u.Name)
		}
		if s.Quorum.Image().ScramCredential(u.Name, m) != nil && !r.Force {
			notes = append(notes, fmt.Sprintf("%s keeps its existing %v credentials; --replace overwrites them", u.Name, m))
			continue
		}
		notes = append(notes, fmt.Sprintf("%s can authenticate with %v", u.Name, m))
		byMechanism[m] = append(byMechanism[m], controller.ScramSet{User: controller.ScramUser{Name: u.Name, Mechanism: m}, Credential: security.ScramCredential{
			Salt: u.Salt, StoredKey: config.NewSecret(string(u.StoredKey)), ServerKey: config.NewSecret(string(u.ServerKey)), Iterations: u.Iterations,
		}})
	}
	if slices.Sort(notes[1:]); r.DryRun {
		return done(r, notes...), nil
	}
	var errs []error
	for _, all := range byMechanism {
		for some := range slices.Chunk(all, rulesAtOnce) {
			answers, err := submit[[]controller.AlterScramAnswer](ctx, s, controller.AlterScramCredentials{Set: some})
			errs = append(errs, err)
			for _, a := range answers {
				errs = append(errs, about("user "+a.Name, a.Err))
			}
		}
	}
	return done(r, notes...), errors.Join(errs...)
}
