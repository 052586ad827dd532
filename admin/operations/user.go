package operations

import (
	"cmp"
	"context"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"crypto/sha512"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// SCRAMMechanisms are the mechanisms of passwords that the cluster stores.
var SCRAMMechanisms = []string{"SCRAM-SHA-256", "SCRAM-SHA-512"}

var scramMechanisms = map[string]kadm.ScramMechanism{"SCRAM-SHA-256": kadm.ScramSha256, "SCRAM-SHA-512": kadm.ScramSha512}

// Limits of the iterations that brokers accept. The lower one is Kafka's default.
const (
	minIterations = 4096
	maxIterations = 16384
)

// Credential describes a user's SCRAM credential for one mechanism. The password cannot be read back.
type Credential struct {
	User       string `json:"user"`
	Mechanism  string `json:"mechanism"`
	Iterations int32  `json:"iterations"`
	Change     string `json:"change,omitempty"` // added, changed or removed; empty in lists
}

// CredentialList is sorted by user and mechanism.
type CredentialList []Credential

// ListUsers returns the users who have a password in the cluster, or those of some names (DescribeUserScramCredentials, key 50). If some do
// not exist, it returns the others and an error that joins the reasons.
func ListUsers(ctx context.Context, t Target, names []string) (CredentialList, error) {
	client, done, err := t.open(ctx, kgo.RetryTimeout(t.timeout()))
	if err != nil {
		return nil, err
	}
	defer done()
	ctx, cancel := context.WithTimeout(ctx, t.timeout())
	defer cancel()
	return describeUsers(ctx, t.requestor(client), Distinct(names)...)
}

func describeUsers(ctx context.Context, client requestor, names ...string) (CredentialList, error) {
	req := kmsg.NewPtrDescribeUserSCRAMCredentialsRequest()
	for _, name := range names {
		req.Users = append(req.Users, kmsg.DescribeUserSCRAMCredentialsRequestUser{Name: name})
	}
	resp, err := req.RequestWith(ctx, client)
	if err == nil {
		err = kerr.ErrorForCode(resp.ErrorCode)
	}
	if err != nil {
		return nil, fmt.Errorf("list users: %w", err)
	}
	slices.SortFunc(resp.Results, func(a, b kmsg.DescribeUserSCRAMCredentialsResponseResult) int { return cmp.Compare(a.User, b.User) })
	list := CredentialList{}
	var errs []error
	for _, u := range resp.Results {
		if err := kafkaError(u.ErrorCode, u.ErrorMessage); err != nil {
			errs = append(errs, fmt.Errorf("user %s: %w", u.User, err))
		}
		for _, c := range u.CredentialInfos {
			list = append(list, Credential{User: u.User, Mechanism: kadm.ScramMechanism(c.Mechanism).String(), Iterations: c.Iterations})
		}
	}
	slices.SortFunc(list, func(a, b Credential) int {
		return cmp.Or(cmp.Compare(a.User, b.User), cmp.Compare(a.Mechanism, b.Mechanism))
	})
	return list, errors.Join(errs...)
}

// withMessage adds the broker's text to the error of a code.
func withMessage(err error, message string) error {
	var kind *kerr.Error
	if message != "" && errors.As(err, &kind) {
		return &brokerError{kind, message}
	}
	return err
}

// PasswordOptions is for AddUser and ChangePassword.
type PasswordOptions struct {
	User       string
	Mechanisms []string               // SCRAMMechanisms, in any case; empty: both for a new user, else the user's existing ones
	Iterations int32                  // 0: the user's current count, or Kafka's default
	Password   func() (string, error) // called only after all other checks have passed
	Force      bool                   // also create a user whose name has NameProblems
}

// AddUser gives a password to a user who has none for any of the mechanisms (AlterUserScramCredentials, key 51). If only some of them can be
// added, it returns these and an error.
func AddUser(ctx context.Context, t Target, o PasswordOptions) (CredentialList, error) {
	if err := o.check(); err != nil {
		return nil, err
	}
	return setPasswords(ctx, t, o, func(existing CredentialList) (CredentialList, error) {
		var wanted CredentialList
		for _, m := range SCRAMMechanisms {
			if len(o.Mechanisms) > 0 && !slices.Contains(o.Mechanisms, m) {
				continue
			}
			if slices.ContainsFunc(existing, func(c Credential) bool { return c.Mechanism == m }) {
				return nil, fmt.Errorf("add user %s: a credential for %s already exists", o.User, m)
			}
			wanted = append(wanted, Credential{User: o.User, Mechanism: m, Iterations: minIterations, Change: "added"})
		}
		return wanted, nil
	})
}

// ChangePassword replaces the password of a user (AlterUserScramCredentials, key 51). Connections stay authenticated. If only some
// mechanisms can be changed, it returns these and an error.
func ChangePassword(ctx context.Context, t Target, o PasswordOptions) (CredentialList, error) {
	if err := o.check(); err != nil {
		return nil, err
	}
	return setPasswords(ctx, t, o, func(existing CredentialList) (CredentialList, error) {
		var wanted CredentialList
		for _, c := range existing {
			if c.Change = "changed"; len(o.Mechanisms) == 0 || slices.Contains(o.Mechanisms, c.Mechanism) {
				wanted = append(wanted, c)
			}
		}
		if len(wanted) < max(1, len(o.Mechanisms)) {
			return nil, fmt.Errorf("change password of %s: no such user%s", o.User, map[bool]string{true: " with this mechanism"}[len(existing) > 0])
		}
		return wanted, nil
	})
}

// SetPassword gives a password to a user, new or not, for the mechanisms that are named (AlterUserScramCredentials, key 51). If only some can
// be set, it returns these and an error.
func SetPassword(ctx context.Context, t Target, o PasswordOptions) (CredentialList, error) {
	if err := o.check(); err != nil {
		return nil, err
	}
	return setPasswords(ctx, t, o, func(CredentialList) (CredentialList, error) {
		var wanted CredentialList
		for _, m := range o.Mechanisms {
			wanted = append(wanted, Credential{User: o.User, Mechanism: m, Iterations: minIterations, Change: "changed"})
		}
		return wanted, nil
	})
}

// setPasswords sets the password of the credentials that choose derives from the existing ones.
func setPasswords(ctx context.Context, t Target, o PasswordOptions, choose func(CredentialList) (CredentialList, error)) (CredentialList, error) {
	client, done, err := t.open(ctx, kgo.RetryTimeout(t.timeout()))
	if err != nil {
		return nil, err
	}
	defer done()
	existing, err := func() (CredentialList, error) {
		ctx, cancel := context.WithTimeout(ctx, t.timeout())
		defer cancel()
		return describeUsers(ctx, t.requestor(client), o.User)
	}()
	if err != nil && !errors.Is(err, kerr.ResourceNotFound) {
		return nil, err
	}
	wanted, err := choose(existing)
	if err != nil {
		return nil, err
	}
	if err := UserProblems(o.User).Err(); err != nil && len(existing) == 0 && !o.Force {
		return nil, err
	}
	password, err := o.Password()
	if err != nil {
		return nil, err
	}
	if password == "" {
		return nil, Usagef("the password is empty")
	}
	ctx, cancel := context.WithTimeout(ctx, t.timeout())
	defer cancel()
	var set CredentialList
	for _, c := range wanted { // one at a time: Kafka rejects a request with two changes of a user
		if o.Iterations > 0 {
			c.Iterations = o.Iterations
		}
		if err := alterUser(ctx, t.requestor(client), c, &password); err != nil {
			return set, fmt.Errorf("set password of %s for %s: %w", c.User, c.Mechanism, err)
		}
		set = append(set, c)
	}
	return set, nil
}

// check validates the options, and normalizes the mechanism names.
func (o *PasswordOptions) check() error {
	if o.User == "" {
		return Usagef("the user name is empty")
	}
	if o.Iterations != 0 && (o.Iterations < minIterations || o.Iterations > maxIterations) {
		return Usagef("%d iterations: must be between %d and %d", o.Iterations, minIterations, maxIterations)
	}
	var err error
	o.Mechanisms, err = knownNames("mechanism", Distinct(o.Mechanisms), SCRAMMechanisms)
	return err
}

// alterUser sets the password of a credential, or removes the credential if password is nil.
func alterUser(ctx context.Context, client requestor, c Credential, password *string) error {
	req, mechanism := kmsg.NewPtrAlterUserSCRAMCredentialsRequest(), scramMechanisms[c.Mechanism]
	if password == nil {
		req.Deletions = []kmsg.AlterUserSCRAMCredentialsRequestDeletion{{Name: c.User, Mechanism: int8(mechanism)}}
	} else {
		hash, salt := sha256.New, []byte(rand.Text())
		if mechanism == kadm.ScramSha512 {
			hash = sha512.New
		}
		salted, err := pbkdf2.Key(hash, *password, salt, int(c.Iterations), hash().Size())
		if err != nil {
			return err
		}
		req.Upsertions = []kmsg.AlterUserSCRAMCredentialsRequestUpsertion{{Name: c.User, Mechanism: int8(mechanism), Iterations: c.Iterations, Salt: salt, SaltedPassword: salted}}
	}
	resp, err := req.RequestWith(ctx, client)
	if err != nil {
		return err
	}
	if len(resp.Results) == 0 {
		return errors.New("empty response from the broker")
	}
	return kafkaError(resp.Results[0].ErrorCode, resp.Results[0].ErrorMessage)
}

// RemoveUsers deletes the credentials of users, for some mechanisms or all (AlterUserScramCredentials, key 51). Connections stay
// authenticated, and ACLs and quotas of the user stay. If some fail, it returns the others and an error that joins the reasons.
func RemoveUsers(ctx context.Context, t Target, names, mechanisms []string) (CredentialList, error) {
	mechanisms, err := knownNames("mechanism", mechanisms, SCRAMMechanisms)
	if err != nil {
		return nil, err
	}
	if len(names) == 0 {
		return nil, Usagef("no user specified")
	}
	client, done, err := t.open(ctx, kgo.RetryTimeout(t.timeout()))
	if err != nil {
		return nil, err
	}
	defer done()
	ctx, cancel := context.WithTimeout(ctx, t.timeout())
	defer cancel()
	existing, err := describeUsers(ctx, t.requestor(client), Distinct(names)...)
	errs := []error{err}
	removed := CredentialList{}
	for _, c := range existing {
		if len(mechanisms) > 0 && !slices.Contains(mechanisms, c.Mechanism) {
			continue
		}
		if err := alterUser(ctx, t.requestor(client), c, nil); err != nil {
			errs = append(errs, fmt.Errorf("remove %s of user %s: %w", c.Mechanism, c.User, err))
			continue
		}
		c.Change = "removed"
		removed = append(removed, c)
	}
	if len(removed) == 0 && errors.Join(errs...) == nil {
		errs = append(errs, fmt.Errorf("remove users: %s has no password for %s", strings.Join(names, ", "), strings.Join(mechanisms, ", ")))
	}
	return removed, errors.Join(errs...)
}
