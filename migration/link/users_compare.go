package link

// No Kafka request returns SCRAM keys, so a link can neither copy nor compare passwords. It compares names, mechanisms
// and iteration counts, and relies on a recent `link users` for the rest.

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/security"
)

// maxUsersAge is the max age of imported credentials at a switchover.
const maxUsersAge = time.Hour

// readUsers returns the iteration counts of the source's SCRAM credentials.
func (s *source) readUsers(ctx context.Context) (map[controller.ScramUser]int32, error) {
	versions, err := maxVersions(ctx, s)
	if _, supported := versions[kmsg.DescribeUserSCRAMCredentials]; !supported { // KRaft has SCRAM since Kafka 3.5
		return nil, err
	}
	resp, err := kmsg.NewPtrDescribeUserSCRAMCredentialsRequest().RequestWith(ctx, s)
	if err != nil {
		return nil, err
	}
	image := s.Quorum.Image()
	users := map[controller.ScramUser]int32{}
	err = s.sourceError(resp.ErrorCode, "Describe", "--cluster")
	for _, user := range resp.Results {
		err = errors.Join(err, wrapError("user "+user.User, s.sourceError(user.ErrorCode, "Describe", "--cluster")))
		for _, c := range user.CredentialInfos {
			u := controller.ScramUser{Name: user.User, Mechanism: security.ScramMechanism(c.Mechanism)}
			// Some releases list the escaped names of ZooKeeper's nodes.
			if name, err := url.PathUnescape(u.Name); err == nil && image.ScramCredential(u.Name, u.Mechanism) == nil {
				u.Name = name
			}
			users[u] = c.Iterations
		}
	}
	return users, err
}

// checkUsers returns an error if a SCRAM user of the other cluster of a pair has no credentials in this one.
func (s *source) checkUsers(ctx context.Context) error {
	users, err := s.readUsers(ctx)
	for u := range users {
		if s.Quorum.Image().ScramCredential(u.Name, u.Mechanism) == nil {
			err = errors.Join(err, fmt.Errorf("user %s has no %v credentials in this cluster: create them with `streambus user add`", u.Name, u.Mechanism))
		}
	}
	return err
}

// compareUsers compares the SCRAM users of the two clusters in both directions.
func (s *source) compareUsers(ctx context.Context, l *controller.Link, f *findings) {
	users, err := s.readUsers(ctx)
	if err != nil {
		f.object(wrapError("cannot list the source's users", err))
		return
	}
	imported := storedOf(l).Progress.Users
	var missing, deleted, changed, copied, local, unknown []string
	for u, credential := range s.Quorum.Image().ScramCredentials() {
		iterations, atSource := users[u]
		delete(users, u)
		switch isImported := imported.has(u, credential); {
		case !isImported && atSource:
			unknown = append(unknown, u.Name)
		case !isImported:
			local = append(local, u.Name)
		case !atSource:
			deleted = append(deleted, u.Name)
		case iterations != credential.Iterations:
			changed = append(changed, u.Name)
		default:
			copied = append(copied, u.Name)
		}
	}
	for u := range users {
		missing = append(missing, fmt.Sprintf("%s with %v", u.Name, u.Mechanism))
	}
	if len(missing) > 0 {
		f.object(fmt.Errorf("users of the source cannot log in here (%s): run `streambus link users`, or `streambus user add`", listOf(missing)))
	}
	if len(deleted) > 0 {
		f.object(fmt.Errorf("credentials that the source has deleted still work here (%s): run `streambus link users` again, or `streambus user remove`", listOf(deleted)))
	}
	if len(changed) > 0 {
		f.object(fmt.Errorf("passwords have changed at the source (%s): run `streambus link users` again", listOf(changed)))
	}
	if len(copied) > 0 {
		imported.checkAge(s.now(), f)
	}
	if len(unknown) > 0 {
		f.note("passwords that this link has not imported cannot be checked against the source's: %s", listOf(unknown))
	}
	if len(local) > 0 {
		f.note("users can log in here, but not at the source (%s): remove any that were revoked with `streambus user remove`", listOf(local))
	}
}

func (u importedUsers) checkAge(now time.Time, f *findings) {
	switch age := max(0, now.Sub(time.UnixMilli(u.AsOf))).Round(time.Second); {
	case u.AsOf == 0:
		f.object(errors.New("the imported passwords come from a snapshot of unknown age, so replaced ones may work again: " +
			"run `streambus link users` on Kafka's whole __cluster_metadata-0 directory"))
	case age > maxUsersAge:
		f.object(fmt.Errorf("the imported passwords are %v old, so replaced ones may work again: run `streambus link users` on current files", age))
	default:
		f.note("the imported passwords are %v old according to their files, and later changes cannot be checked: if there were any, run `streambus link users` again", age)
	}
}
