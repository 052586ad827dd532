package controller

import (
	"fmt"
	"iter"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

// ScramUser identifies a credential. A user has at most one for each mechanism.
type ScramUser struct {
	Name      string
	Mechanism security.ScramMechanism
}

// AlterScramCredentials is Kafka's AlterUserScramCredentials request. The result is []AlterScramResult, with one
// element for each user, in the order of first occurrence.
type AlterScramCredentials struct {
	Remove []ScramUser
	Set    []ScramSet
}

// AlterScramResult is the result for one user.
type AlterScramResult struct {
	Name string
	Err  error
}

// ScramSet creates or replaces a credential.
type ScramSet struct {
	User       ScramUser
	Credential security.ScramCredential
}

// ScramRemoved removes a credential.
type ScramRemoved struct{ User ScramUser }

func (AlterScramCredentials) command() {}

func (*ScramSet) kind() eventKind     { return kindScramSet }
func (*ScramRemoved) kind() eventKind { return kindScramRemoved }

func (e *ScramSet) code(c *coder) { codeScramSet(c, e) }

func (e *ScramRemoved) code(c *coder) { codeScramUser(c, &e.User) }

func codeScramUser(c *coder, u *ScramUser) {
	n := int16(u.Mechanism)
	c.str(&u.Name)
	c.int16(&n)
	if c.reading {
		u.Mechanism = security.ScramMechanism(n)
	}
}

func codeScramSet(c *coder, s *ScramSet) {
	codeScramUser(c, &s.User)
	salt := string(s.Credential.Salt)
	c.str(&salt)
	if c.reading {
		s.Credential.Salt = []byte(salt)
	}
	codeSecret(c, &s.Credential.StoredKey)
	codeSecret(c, &s.Credential.ServerKey)
	c.int32(&s.Credential.Iterations)
}

func codeSecret(c *coder, s *config.Secret) {
	text := s.Reveal()
	c.str(&text)
	if c.reading {
		*s = config.NewSecret(text)
	}
}

// ScramCredential returns the credential of a user, or nil. It must not be changed.
func (img *Image) ScramCredential(name string, m security.ScramMechanism) *security.ScramCredential {
	credential, _ := img.scram.Get(scramKey(ScramUser{name, m}))
	return credential
}

// ScramCredentials iterates over all credentials, sorted by user.
func (img *Image) ScramCredentials() iter.Seq2[ScramUser, *security.ScramCredential] {
	return func(yield func(ScramUser, *security.ScramCredential) bool) {
		for key, credential := range img.scram.Scan {
			end := len(key) - 2
			if !yield(ScramUser{key[:end], security.ScramMechanism(key[end+1])}, credential) {
				return
			}
		}
	}
}

// scramKey returns the table key of a credential. The zero byte after the name keeps a user's credentials adjacent.
func scramKey(u ScramUser) string { return u.Name + string([]byte{0, byte(u.Mechanism)}) }

// alterScram makes all valid changes. As in Kafka, no credential changes for a user who is named twice.
func (d *decision) alterScram(c AlterScramCredentials) []AlterScramResult {
	var results []AlterScramResult
	events, index := []Event{}, map[string]int{}
	add := func(name string, e Event, err error) {
		if i, ok := index[name]; ok {
			if results[i].Err == nil {
				results[i].Err = kafkaproto.ErrDuplicateResource.With("A user credential cannot be altered twice in the same request")
			}
			return
		}
		index[name] = len(results)
		results, events = append(results, AlterScramResult{name, err}), append(events, e)
	}
	for _, u := range c.Remove {
		err := checkScramUser(u)
		if err == nil && d.img.ScramCredential(u.Name, u.Mechanism) == nil {
			err = kafkaproto.ErrResourceNotFound.With("Attempt to delete a user credential that does not exist")
		}
		add(u.Name, &ScramRemoved{u}, err)
	}
	for _, s := range c.Set {
		err := checkScramUser(s.User)
		switch {
		case err != nil:
		case s.Credential.Iterations < security.MinScramIterations:
			err = kafkaproto.ErrUnacceptableCredential.With("Too few iterations")
		case s.Credential.Iterations > security.MaxScramIterations:
			err = kafkaproto.ErrUnacceptableCredential.With("Too many iterations")
		}
		add(s.User.Name, &s, err)
	}
	for i, e := range events {
		if results[i].Err == nil {
			d.emit(e)
		}
	}
	return results
}

func checkScramUser(u ScramUser) error {
	if u.Name == "" {
		return kafkaproto.ErrUnacceptableCredential.With("Username must not be empty")
	}
	if !u.Mechanism.Known() {
		return kafkaproto.ErrUnsupportedSaslMechanism.With("Unknown SCRAM mechanism")
	}
	return nil
}

func (b *builder) setScram(e *ScramSet) {
	b.img.scram.Set(scramKey(e.User), &e.Credential)
}

func (b *builder) removeScram(e *ScramRemoved) error {
	if _, ok := b.img.scram.Delete(scramKey(e.User)); !ok {
		return fmt.Errorf("%w: user %s has no credential for %v", ErrMisfit, e.User.Name, e.User.Mechanism)
	}
	return nil
}
