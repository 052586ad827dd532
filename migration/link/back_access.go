package link

// The source must not give a copied record to a client that may not read it here. So each broker compares the access rules of both clusters
// before it sends records (accessGate), and one broker records which rules both have had, and may repeat this cluster's changes (back_apply.go).
//
// No request returns the source's super.users or allow.everyone.if.no.acl.found, so they are taken to be this cluster's. Nor does one return
// passwords. A replaced password counts as replaced at the source once its iteration count has changed there, as the printed command does.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/migration/kafkaimport"
	"github.com/streambus/streambus/security"
)

const (
	everybody = "User:*"
	// maxIterations is the highest iteration count that Kafka accepts.
	maxIterations = 16384
)

// sharedPassword pairs a credential of this cluster with the source's, which is taken to have the same password.
type sharedPassword struct {
	Hash       int64 `json:"hash"`                 // see hashOfCredential
	Iterations int32 `json:"iterations,omitempty"` // at the source; 0 if it lacks the credential
}

// access compares the ACLs and SCRAM users of both clusters at one time. It is immutable.
type access struct {
	image     *controller.Image
	acls      []security.ACL            // the source's
	passwords map[string]sharedPassword // the next value of switchRecord.Passwords
	changes   []*accessChange           // in an order that never widens access beyond that of either cluster

	linkUser                    string // as a principal. The link needs its access, so its differences expose nothing.
	superUsers                  map[string]bool
	allowsByDefault             bool
	enforcedHere, enforcedThere bool
	here, there                 func(topic string) []security.ACL
	byACL                       map[security.ACL]*accessChange
	logins                      []*accessChange // of the credentials that work only at the source
	enableAuthorizer            *accessChange
}

// accessChange removes one difference at the source.
type accessChange struct {
	acl     *security.ACL // nil for a credential
	user    controller.ScramUser
	remove  bool
	command string
	// onlyThere is set for an ACL or credential that this cluster is not known to have had, or that the link itself needs.
	onlyThere bool
	automatic bool // it repeats a change that was made here, and needs no password
}

// readAccess compares the source with the current image.
func (s *source) readAccess(ctx context.Context) (*access, error) {
	image := s.Quorum.Image()
	l := image.Link(s.opened.Name)
	if l == nil || switchOf(l) == nil {
		return nil, fmt.Errorf("link %s was deleted", s.opened.Name)
	}
	_, err := s.metadata(ctx, []string{}) // checks the cluster ID, and drops fenced brokers
	if err != nil {
		return nil, err
	}
	a := &access{
		image: image, linkUser: "User:" + s.user, superUsers: map[string]bool{},
		allowsByDefault: s.Config.Bool("allow.everyone.if.no.acl.found"), enforcedHere: s.enforcesACLs(),
	}
	superUsers, _ := security.ParseSuperUsers(s.Config.String("super.users")) // package config has validated them
	for principal := range superUsers {
		a.superUsers[principal.String()] = true
	}
	var here []security.ACL
	if s.copies("acls") {
		a.acls, a.enforcedThere, err = s.describeACLs(ctx)
		for acl := range image.Rules().All() {
			here = append(here, *acl)
		}
	}
	users, usersErr := s.readUsers(ctx)
	if err != nil || usersErr != nil {
		return nil, wrapError("cannot compare the source's ACLs and users", errors.Join(err, usersErr))
	}
	a.enableAuthorizer = &accessChange{command: fmt.Sprintf("# The source has no authorizer: give it one, or accept that with `streambus link alter %s --skip acls`", l.Name)}
	a.compareACLs(here, l.Seen)
	a.compareUsers(switchOf(l), users)
	return a, nil
}

// compareACLs takes the sorted hashes of the ACLs that both clusters have had.
func (a *access) compareACLs(here []security.ACL, shared []int64) {
	a.here = aclsByTopic(here)
	a.there = aclsByTopic(a.acls)
	a.byACL = map[security.ACL]*accessChange{}
	add := func(has, lacks []security.ACL, permission kmsg.ACLPermissionType, remove bool) {
		other := make(map[security.ACL]bool, len(lacks))
		for _, acl := range lacks {
			other[acl] = true
		}
		for _, acl := range has {
			if other[acl] || acl.Permission != permission {
				continue
			}
			_, wasShared := slices.BinarySearch(shared, hashOfACL(&acl))
			c := &accessChange{acl: &acl, remove: remove, command: kafkaimport.ACLCommand(&acl, remove)}
			c.automatic = wasShared == remove && acl.Principal != a.linkUser
			c.onlyThere = remove && !c.automatic
			a.byACL[acl] = c
			a.changes = append(a.changes, c)
		}
	}
	add(here, a.acls, kmsg.ACLPermissionTypeDeny, false)
	add(here, a.acls, kmsg.ACLPermissionTypeAllow, false)
	add(a.acls, here, kmsg.ACLPermissionTypeAllow, true)
	add(a.acls, here, kmsg.ACLPermissionTypeDeny, true)
}

// compareUsers takes the iteration counts of the source's credentials. A credential that is first seen in both clusters counts as equal,
// because each may have its own administrator.
func (a *access) compareUsers(switched *switchRecord, there map[controller.ScramUser]int32) {
	a.passwords = map[string]sharedPassword{}
	for u, iterations := range there {
		if shared, known := switched.Passwords[userKey(u)]; known {
			a.passwords[userKey(u)] = shared
		} else if hash, existed := switched.Users[userKey(u)]; existed && switched.Passwords == nil {
			a.passwords[userKey(u)] = sharedPassword{hash, iterations}
		}
	}
	for u, credential := range a.image.ScramCredentials() {
		current := sharedPassword{hashOfCredential(u, credential), there[u]}
		switch shared, known := a.passwords[userKey(u)]; {
		case !known || shared.Iterations != there[u]:
			a.passwords[userKey(u)] = current
			if there[u] == 0 {
				a.changes = append(a.changes, &accessChange{user: u, command: kafkaimport.PasswordCommand(u, credential.Iterations)})
			}
		case shared != current:
			a.addLogin(&accessChange{user: u, command: kafkaimport.PasswordCommand(u, otherIterations(credential.Iterations, there[u]))})
		}
	}
	usesSCRAM := len(a.passwords)+len(switched.Users) > 0
	for _, u := range slices.SortedFunc(maps.Keys(there), func(a, b controller.ScramUser) int { return cmp.Compare(userKey(a), userKey(b)) }) {
		if a.image.ScramCredential(u.Name, u.Mechanism) != nil {
			continue
		}
		_, had := a.passwords[userKey(u)]
		removed := had && "User:"+u.Name != a.linkUser
		c := &accessChange{user: u, remove: true, command: kafkaimport.UserRemovalCommand(u), automatic: removed, onlyThere: !removed}
		if usesSCRAM {
			a.addLogin(c)
		} else { // the user logs in here by other means
			a.changes = append(a.changes, c)
		}
	}
}

func (a *access) addLogin(c *accessChange) {
	a.changes = append(a.changes, c)
	a.logins = append(a.logins, c)
}

// otherIterations returns an iteration count close to the wanted one, which differs from the current one.
func otherIterations(wanted, current int32) int32 {
	switch {
	case wanted != current:
		return wanted
	case wanted < maxIterations:
		return wanted + 1
	}
	return wanted - 1
}

func userKey(u controller.ScramUser) string { return fmt.Sprint(int(u.Mechanism), " ", u.Name) }

// readers has the ACLs that decide who may read a topic in one cluster.
type readers struct {
	allows, denies []security.ACL
	open           bool // no ACL applies, and allows has one that stands for the default
}

func (a *access) readersOf(acls []security.ACL, enforced bool) (r readers) {
	if !enforced || (len(acls) == 0 && a.allowsByDefault) {
		return readers{allows: []security.ACL{{Principal: everybody, Host: "*"}}, open: true}
	}
	for _, acl := range acls {
		switch {
		case acl.Operation != kmsg.ACLOperationRead && acl.Operation != kmsg.ACLOperationAll:
		case acl.Permission == kmsg.ACLPermissionTypeDeny:
			r.denies = append(r.denies, acl)
		case acl.Principal != a.linkUser:
			r.allows = append(r.allows, acl)
		}
	}
	return r
}

// covers reports whether one of the ACLs applies to all clients of a principal at a host.
func covers(acls []security.ACL, principal, host string) bool {
	return slices.ContainsFunc(acls, func(a security.ACL) bool {
		return (a.Principal == principal || a.Principal == everybody) && (a.Host == host || a.Host == "*")
	})
}

// mayAdmit reports whether the rules may let any client of a principal at a host read.
func (r *readers) mayAdmit(principal, host string) bool {
	isMany := func(principal string) bool { return principal == everybody || !strings.HasPrefix(principal, "User:") }
	return !covers(r.denies, principal, host) && slices.ContainsFunc(r.allows, func(a security.ACL) bool {
		return a.Principal == principal || isMany(a.Principal) || isMany(principal)
	})
}

// exposures returns the changes that the source needs before it may receive a topic's records. Where host ranges or groups leave a doubt,
// it demands the change.
func (a *access) exposures(topic string) (needed []*accessChange) {
	if len(a.changes) == 0 && (a.enforcedThere || !a.enforcedHere) {
		return nil
	}
	here := a.readersOf(a.here(topic), a.enforcedHere)
	there := a.readersOf(a.there(topic), a.enforcedThere)
	isExempt := func(principal string) bool { return principal == a.linkUser || a.superUsers[principal] }
	need := func(acl security.ACL) {
		c := a.byACL[acl]
		if !a.enforcedThere {
			c = a.enableAuthorizer
		}
		if c != nil && !slices.Contains(needed, c) {
			needed = append(needed, c)
		}
	}
	for _, allow := range there.allows {
		switch {
		case isExempt(allow.Principal) || covers(here.allows, allow.Principal, allow.Host) || covers(there.denies, allow.Principal, allow.Host):
		case there.open && a.enforcedThere: // any ACL ends the default
			for _, acl := range a.here(topic) {
				need(acl)
			}
		default:
			need(allow)
		}
	}
	for _, deny := range here.denies {
		if !isExempt(deny.Principal) && there.mayAdmit(deny.Principal, deny.Host) {
			need(deny)
		}
	}
	for _, c := range a.logins {
		if principal := "User:" + c.user.Name; principal != a.linkUser && (a.superUsers[principal] || there.mayAdmit(principal, "*")) {
			needed = append(needed, c)
		}
	}
	return needed
}

// accessError lists the topics whose copy waits, and the commands that end the wait.
type accessError struct{ topics, commands []string }

func (e *accessError) Error() string {
	return fmt.Sprintf("the source lets clients read %s who may not read it here, so the copy waits: run these commands at the source\n%s",
		listOf(e.topics), strings.Join(e.commands, "\n"))
}

// checkAccess returns an *accessError for some topics of a plan, or nil. It omits the changes that the link makes itself.
func (b *backRun) checkAccess(p *backPlan, wanted func(*backTopic) bool) error {
	e := &accessError{}
	needed := map[*accessChange]bool{}
	for _, t := range p.topics {
		if p.access == nil || !wanted(t) {
			continue
		}
		for _, c := range p.access.exposures(t.Name) {
			if !c.automatic || !b.ApplyAccess {
				needed[c] = true
				e.topics = append(e.topics, t.Name)
			}
		}
	}
	if len(needed) == 0 {
		return nil
	}
	for _, c := range append(slices.Clip(p.access.changes), p.access.enableAuthorizer) {
		if needed[c] {
			e.commands = append(e.commands, c.command)
		}
	}
	return e
}

// planAccess objects to a return that would have to wait.
func (b *backRun) planAccess(ctx context.Context, p *backPlan) (err error) {
	if !b.copies("acls") {
		return nil
	}
	p.access, err = b.readAccess(ctx)
	p.beforeReturn.object(b.checkAccess(p, (*backTopic).isUnfinished))
	return p.omit(err)
}

var errExposed = errors.New("the source lets clients read the topic who may not read it here: see the link's problems")

// accessGate decides whether this broker may send a topic's records. It compares the clusters again after any change of this one's ACLs or
// users, so only a change at the source goes unnoticed, for metadataInterval.
type accessGate struct {
	*source
	turn chan struct{} // a lock, which is held during requests

	access  *access
	err     error
	readAt  time.Time
	checked *controller.Image // the latest one that is known to have the ACLs and users of access
}

// accessRetryInterval replaces metadataInterval while a topic waits.
const accessRetryInterval = time.Second

func (g *accessGate) check(ctx context.Context, topic string) error {
	if !g.copies("acls") {
		return nil
	}
	select {
	case g.turn <- struct{}{}:
		defer func() { <-g.turn }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if age := g.now().Sub(g.readAt); age < metadataInterval && g.isCurrent() {
		if err := g.verdict(topic); err == nil || age < accessRetryInterval {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, nodeTimeout)
	defer cancel()
	g.checked = g.Quorum.Image()
	g.access, g.err = g.readAccess(ctx)
	g.readAt = g.now()
	return g.verdict(topic)
}

func (g *accessGate) verdict(topic string) error {
	if g.err == nil && len(g.access.exposures(topic)) > 0 {
		return errExposed
	}
	return g.err
}

func (g *accessGate) isCurrent() bool {
	image := g.Quorum.Image()
	if image != g.checked && image.Rules() == g.checked.Rules() && maps.Equal(maps.Collect(image.ScramCredentials()), maps.Collect(g.checked.ScramCredentials())) {
		g.checked = image
	}
	return image == g.checked
}
