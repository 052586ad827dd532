package link

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/security"
)

// importedUsers distinguishes the credentials that `link users` has stored from those that were set in this cluster.
type importedUsers struct {
	Hashes []int64 `json:"hashes,omitempty"` // sorted; see hashOfCredential
	AsOf   int64   `json:"as_of,omitempty"`  // see wire.LinkRequest.UsersAsOf
}

// hashOfCredential identifies a password by its random salt, so that the hash reveals nothing about it.
func hashOfCredential(u controller.ScramUser, c *security.ScramCredential) int64 {
	return hashOf("%q %d %x", u.Name, u.Mechanism, c.Salt)
}

func (u importedUsers) has(user controller.ScramUser, c *security.ScramCredential) bool {
	_, found := slices.BinarySearch(u.Hashes, hashOfCredential(user, c))
	return found
}

// usersPlan holds the changes of one `link users`.
type usersPlan struct {
	set    []controller.ScramSet
	remove []controller.ScramUser
	hashes []int64 // of all credentials in the request
	notes  []string
}

// users serves `link users`. It stores SCRAM keys that the command line has read from Kafka's files.
// AlterUserScramCredentials cannot do that, because it needs the salted password, which cannot be derived from the
// keys.
//
// The command names no link, so the importingLink records the import. A later import of newer files
// then replaces and removes what an earlier one has stored, and a switchover checks the age. Hashes are stored before
// their credentials and the time after them, so an interrupted import looks neither local nor recent.
func (s *Service) users(ctx context.Context, r *request) (any, error) {
	var run *runningLink
	var before importedUsers
	if name := importingLink(s.Quorum.Image().Links()); name != "" {
		l, found, err := s.find(ctx, name)
		if err != nil {
			return nil, err
		}
		run = found
		before = storedOf(l).Progress.Users
	}
	asOf := min(r.UsersAsOf, s.now().UnixMilli())
	if asOf < before.AsOf && !r.Force {
		return nil, errors.New("these credentials may be older than the imported ones: use Kafka's current files, or --replace to import them anyway")
	}
	p, err := planUsers(s.Quorum.Image(), r, before)
	if err != nil {
		return nil, err
	}
	if run != nil && !run.planRemovals(ctx, r, before, p) {
		asOf = min(asOf, before.AsOf)
	}
	slices.Sort(p.notes)
	notes := append([]string{fmt.Sprintf("Kafka's metadata has %d SCRAM credentials", len(r.Users))}, p.notes...)
	if r.UsersAsOf == 0 {
		notes = append(notes, "warning: a snapshot lacks the changes in the log after it: name Kafka's whole __cluster_metadata-0 directory")
	}
	if run == nil {
		notes = append(notes, "a switch cannot check these credentials, because this cluster does not have exactly one unpaired link: repeat the command when it has")
	}
	switch {
	case r.DryRun:
	case run == nil:
		err = s.applyUsers(ctx, p)
	default:
		err = run.applyAndRecordUsers(ctx, p, asOf)
	}
	return commandResponse(r, notes...), err
}

// importingLink returns the name of the link that has recorded an import, or else of the only link, or "".
func importingLink(links []*controller.Link) string {
	for _, l := range links {
		if !l.Paired && (len(links) == 1 || len(storedOf(l).Progress.Users.Hashes) > 0) {
			return l.Name
		}
	}
	return ""
}

func planUsers(image *controller.Image, r *request, before importedUsers) (*usersPlan, error) {
	p := &usersPlan{}
	for _, given := range r.Users {
		u := controller.ScramUser{Name: given.Name, Mechanism: security.ScramMechanism(given.Mechanism)}
		if !u.Mechanism.Known() || len(given.Salt) == 0 || len(given.StoredKey) == 0 || len(given.StoredKey) != len(given.ServerKey) {
			return nil, fmt.Errorf("user %s has invalid SCRAM credentials", u.Name)
		}
		c := security.ScramCredential{
			Salt: given.Salt, StoredKey: config.NewSecret(string(given.StoredKey)), ServerKey: config.NewSecret(string(given.ServerKey)), Iterations: given.Iterations,
		}
		switch have := image.ScramCredential(u.Name, u.Mechanism); {
		case have != nil && have.StoredKey.Equal(c.StoredKey):
		case have == nil || r.Force || r.UsersAsOf != 0 && before.has(u, have):
			p.set = append(p.set, controller.ScramSet{User: u, Credential: c})
		default:
			p.notes = append(p.notes, fmt.Sprintf("%s keeps its existing %v credentials; --replace overwrites them", u.Name, u.Mechanism))
			continue
		}
		p.hashes = append(p.hashes, hashOfCredential(u, &c))
		p.notes = append(p.notes, fmt.Sprintf("%s can authenticate with %v", u.Name, u.Mechanism))
	}
	return p, nil
}

// planRemovals removes the imported credentials that the request lacks. The source must confirm each deletion, because
// a wrong or partial file would otherwise lock users out. It reports whether the plan covers all imported credentials.
func (s *source) planRemovals(ctx context.Context, r *request, before importedUsers, p *usersPlan) (complete bool) {
	given := map[controller.ScramUser]bool{}
	for _, u := range r.Users {
		given[controller.ScramUser{Name: u.Name, Mechanism: security.ScramMechanism(u.Mechanism)}] = true
	}
	var absent []controller.ScramUser
	for u, c := range s.Quorum.Image().ScramCredentials() {
		if !given[u] && before.has(u, c) {
			absent = append(absent, u)
		}
	}
	if len(absent) == 0 {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	atSource, readErr := s.readUsers(ctx)
	for _, u := range absent {
		err := readErr
		switch _, exists := atSource[u]; {
		case err != nil:
		case exists:
			err = errors.New("the source still has them")
		case s.following() == nil:
			err = errors.New("the link has switched")
		default:
			err = r.mayAlterUser(u.Name)
		}
		if err != nil {
			p.notes = append(p.notes, fmt.Sprintf("%s keeps its %v credentials, which the files lack: %s", u.Name, u.Mechanism, summary(lines(err))))
			continue
		}
		p.remove = append(p.remove, u)
		p.notes = append(p.notes, fmt.Sprintf("%s loses its %v credentials, which the source has deleted", u.Name, u.Mechanism))
	}
	return len(p.remove) == len(absent)
}

func (s *source) applyAndRecordUsers(ctx context.Context, p *usersPlan, asOf int64) error {
	err := s.updateProgress(ctx, func(next *progress) {
		next.Users = importedUsers{sortedSet(slices.Concat(next.Users.Hashes, p.hashes)), min(next.Users.AsOf, asOf)}
	})
	if err == nil {
		err = s.applyUsers(ctx, p)
	}
	if err != nil {
		return err
	}
	return s.updateProgress(ctx, func(next *progress) { next.Users.AsOf = asOf })
}

func (s *Service) applyUsers(ctx context.Context, p *usersPlan) error {
	var commands []controller.AlterScramCredentials
	byMechanism := map[security.ScramMechanism][]controller.ScramSet{} // a command may name each user only once
	for _, set := range p.set {
		byMechanism[set.User.Mechanism] = append(byMechanism[set.User.Mechanism], set)
	}
	for _, all := range byMechanism {
		for chunk := range slices.Chunk(all, maxRulesPerCommand) {
			commands = append(commands, controller.AlterScramCredentials{Set: chunk})
		}
	}
	for _, u := range p.remove {
		s.Logger.Info("removing credentials that the link's source has deleted", "user", u.Name, "mechanism", u.Mechanism)
		commands = append(commands, controller.AlterScramCredentials{Remove: []controller.ScramUser{u}})
	}
	var errs []error
	for _, c := range commands {
		results, err := submit[[]controller.AlterScramResult](ctx, s, c)
		errs = append(errs, err)
		for _, a := range results {
			errs = append(errs, wrapError("user "+a.Name, a.Err))
		}
	}
	return errors.Join(errs...)
}
