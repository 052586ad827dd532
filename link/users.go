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

// users serves `link users`. It stores SCRAM keys that the command line has read from Kafka's metadata log.
// AlterUserScramCredentials cannot do that, because it needs the salted password, which cannot be derived from the
// keys.
func (s *Service) users(ctx context.Context, r *request) (any, error) {
	notes := []string{fmt.Sprintf("Kafka's metadata has %d SCRAM credentials", len(r.Users))}
	byMechanism := map[security.ScramMechanism][]controller.ScramSet{} // a command may name each user only once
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
		return commandResponse(r, notes...), nil
	}
	var errs []error
	for _, all := range byMechanism {
		for chunk := range slices.Chunk(all, maxRulesPerCommand) {
			results, err := submit[[]controller.AlterScramResult](ctx, s, controller.AlterScramCredentials{Set: chunk})
			errs = append(errs, err)
			for _, a := range results {
				errs = append(errs, wrapError("user "+a.Name, a.Err))
			}
		}
	}
	return commandResponse(r, notes...), errors.Join(errs...)
}
