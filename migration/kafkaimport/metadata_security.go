package kafkaimport

import (
	"bytes"
	"fmt"
	"math"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/security"
)

// securityEvent is for records that have an event with the same meaning.
func securityEvent(read func(*reader) controller.Event) func(*Metadata, *reader) {
	return func(m *Metadata, r *reader) { m.security = append(m.security, read(r)) }
}

func readACL(r *reader) controller.Event {
	return &controller.ACLAdded{ID: r.Uuid(), ACL: security.ACL{
		Resource: kmsg.ACLResourceType(r.Int8()), Name: r.CompactString(), Pattern: kmsg.ACLResourcePatternType(r.Int8()),
		Principal: r.CompactString(), Host: r.CompactString(),
		Operation: kmsg.ACLOperation(r.Int8()), Permission: kmsg.ACLPermissionType(r.Int8()),
	}}
}

func readACLRemoval(r *reader) controller.Event { return &controller.ACLRemoved{ID: r.Uuid()} }

func readUser(r *reader) controller.ScramUser {
	u := controller.ScramUser{Name: r.CompactString(), Mechanism: security.ScramMechanism(r.Int8())}
	if !u.Mechanism.Known() {
		r.err = unsupported(fmt.Sprintf("SCRAM mechanism %d of user %s", u.Mechanism, u.Name), useNewerRelease)
	}
	return u
}

func readCredential(r *reader) controller.Event {
	return &controller.ScramSet{User: readUser(r), Credential: security.ScramCredential{
		Salt: bytes.Clone(r.CompactBytes()), StoredKey: config.NewSecret(r.CompactString()), ServerKey: config.NewSecret(r.CompactString()),
		Iterations: r.Int32(),
	}}
}

func readCredentialRemoval(r *reader) controller.Event {
	return &controller.ScramRemoved{User: readUser(r)}
}

func readPrincipal(r *reader) security.Principal {
	p, err := security.ParsePrincipal(r.CompactString())
	if err != nil {
		r.err = damaged("a delegation token: %v", err)
	}
	return p
}

func readToken(r *reader) controller.Event {
	t := controller.DelegationToken{Owner: readPrincipal(r), Requester: readPrincipal(r)}
	r.array(func() { t.Renewers = append(t.Renewers, readPrincipal(r)) })
	t.Issued, t.Max, t.Expiry, t.ID = r.Int64(), r.Int64(), r.Int64(), r.CompactString()
	return &controller.TokenChanged{Token: t}
}

func readTokenRemoval(r *reader) controller.Event {
	return &controller.TokenRemoved{ID: r.CompactString()}
}

func readQuota(r *reader) controller.Event {
	q := &controller.QuotaChanged{}
	parts := map[string]*security.QuotaName{"user": &q.Entity.User, "client-id": &q.Entity.ClientID, "ip": &q.Entity.IP}
	r.structs(func() {
		switch kind, name := r.CompactString(), r.CompactNullableString(); {
		case parts[kind] == nil:
			r.err = unsupported("a quota for a "+kind, useNewerRelease)
		case name == nil:
			*parts[kind] = security.AllOthers
		default:
			*parts[kind] = security.Named(*name)
		}
	})
	q.Name, q.Value = r.CompactString(), r.Float64()
	if removed := r.Bool(); removed {
		q.Value = 0
	}
	if _, known := security.QuotaKindNamed(q.Name); !known || math.IsNaN(q.Value) {
		r.err = unsupported(fmt.Sprintf("the quota %s=%v", q.Name, q.Value), useNewerRelease)
	}
	return q
}

// securityEvents returns the last event about each ACL, credential and token that exists, and all about quotas. What was removed is left
// out, so that an ACL which is refused here does no harm once it is deleted in Kafka.
func (m *Metadata) securityEvents() (events []controller.Event, rejected []error) {
	last := map[any]int{}
	for i, e := range m.security {
		subject, _ := subjectOf(e)
		last[subject] = i
	}
	for i, e := range m.security {
		if subject, exists := subjectOf(e); !exists || last[subject] != i {
			continue
		}
		if added, ok := e.(*controller.ACLAdded); ok {
			if err := added.ACL.Validate(); err != nil {
				rejected = append(rejected, unsupported(fmt.Sprintf("the ACL %v (%v)", &added.ACL, err), "delete it in Kafka first"))
				continue
			}
		}
		events = append(events, e)
	}
	return events, rejected
}

// subjectOf returns a value that is equal for events about the same thing, and whether that thing exists after the event.
func subjectOf(e controller.Event) (subject any, exists bool) {
	switch e := e.(type) {
	case *controller.ACLAdded:
		return e.ID, true
	case *controller.ACLRemoved:
		return e.ID, false
	case *controller.ScramSet:
		return e.User, true
	case *controller.ScramRemoved:
		return e.User, false
	case *controller.TokenChanged:
		return e.Token.ID, true
	case *controller.TokenRemoved:
		return e.ID, false
	}
	return e, true
}

// Users returns the SCRAM credentials. Unlike Image it refuses nothing.
func (m *Metadata) Users() map[controller.ScramUser]security.ScramCredential {
	users := map[controller.ScramUser]security.ScramCredential{}
	for _, e := range m.security {
		switch e := e.(type) {
		case *controller.ScramSet:
			users[e.User] = e.Credential
		case *controller.ScramRemoved:
			delete(users, e.User)
		}
	}
	return users
}
