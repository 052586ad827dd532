package broker

// Audit log events: authentications, denials and changes (docs/audit.md). Omitting an unauthorized resource from a
// listing does not count as a denial.

import (
	"crypto/tls"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/broker/internal/changes"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
	"github.com/streambus/streambus/security/audit"
	"github.com/streambus/streambus/security/nodes"
)

// requestAudit is what the audit log needs beyond a request and its response.
type requestAudit struct {
	budget audit.Budget
	// administrative is set by handlers of APIs that mostly carry routine traffic, for a request that is recorded as a change.
	administrative bool
	tokenID        string // of the delegation token that the request changes
}

// event returns an audit event with the fields that are common to all events of the request.
func (r *request) event(kind audit.Kind) audit.Event {
	e := audit.Event{
		Event: kind, Principal: r.principal.String(), Host: r.conn.ip, Listener: r.conn.listener, Client: textOf(r.header.ClientID), API: r.api.name,
	}
	if r.subject != nil {
		e.Groups = r.subject.groups.String()
	}
	return e
}

func errorName(code int16) string {
	if code == 0 {
		return ""
	}
	return kafkaproto.ErrorForCode(code).Name
}

// noteDenied records that a principal lacks a permission.
func (r *request) noteDenied(need permission, resource string, err error) {
	if r.conn.s.audit == nil {
		return
	}
	e := r.event(audit.Denied)
	e.Operation = need.operation.String()
	e.Resource = need.resource.String() + ":" + resource
	e.Code = errorName(kafkaproto.Code(err))
	if r.subject != nil && r.subject.allowsIfComplete(need, resource) {
		e.Reason = reasonUnknownGroups
	}
	r.conn.s.audit.NoteRequest(&r.audit.budget, e)
}

// noteChange records each resource of a request that changes something, with its outcome.
func (r *request) noteChange(resp kmsg.Response) {
	s := r.conn.s
	key := kmsg.Key(r.api.key)
	if !r.api.changes && !r.audit.administrative || s.audit == nil && changeMessages[key] == "" && deletionMessages[key] == "" {
		return
	}
	if list := changes.Describe(r.req, resp, changes.Context{Image: s.quorum.Image(), TokenID: r.audit.tokenID}); list != nil {
		noteChanges(r, r.api.name, list)
	}
}

func noteChanges(r *request, api string, list *changes.List) {
	s := r.conn.s
	e := r.event(audit.Changed)
	e.API = api
	if list.DryRun {
		e.Event = audit.Validated
	}
	events := make([]audit.Event, len(list.Changes))
	for i, c := range list.Changes {
		e.Resource = c.Resource
		e.Detail = c.Detail
		e.Code = errorName(c.Code)
		events[i] = e
	}
	if message, ok := changeMessages[kmsg.Key(r.api.key)]; ok {
		logChanges(s.log, message, events)
	}
	if message, ok := deletionMessages[kmsg.Key(r.api.key)]; ok {
		logDeletions(s.log, message, events)
	}
	if s.audit != nil {
		s.audit.NoteRequest(&r.audit.budget, events...)
		s.audit.NoteOmitted(e, list.Omitted)
	}
}

// noteAutoCreated records the topics that were created as a side effect of the request with the event e.
func (s *Server) noteAutoCreated(e audit.Event, results []controller.CreateTopicResult) {
	var events []audit.Event
	for _, a := range results {
		if a.Err == nil {
			e.Resource = a.Name
			e.Detail = fmt.Sprintf("topic created automatically; partitions=%d", a.NumPartitions)
			events = append(events, e)
		}
	}
	logChanges(s.log, changeMessages[kmsg.CreateTopics], events)
	s.audit.NoteRequest(&audit.Budget{}, events...)
}

// commitRun distinguishes offset resets from the periodic commits of a consumer with manually assigned partitions. The
// requests look the same, so the audit log records the first few of each run. A run is a series of commits for one
// group on one connection, without a long pause.
type commitRun struct {
	group string
	last  time.Time
	count int
}

const (
	maxRecordedCommits = 10
	commitRunPause     = time.Minute
)

// mayBeReset reports whether an OffsetCommit should be audited as a possible offset reset. The reader calls it for
// every commit.
func (c *commitRun) mayBeReset(req *kmsg.OffsetCommitRequest, now time.Time) bool {
	if req.Version > 0 && req.Generation >= 0 {
		return false
	}
	if req.Group != c.group || now.Sub(c.last) > commitRunPause {
		*c = commitRun{group: req.Group}
	}
	c.last = now
	c.count++
	return c.count <= maxRecordedCommits
}

// removesOthers reports whether a LeaveGroup is from an admin client. A member that leaves names only itself, by its member id.
func removesOthers(req *kmsg.LeaveGroupRequest) bool {
	return len(req.Members) > 1 || slices.ContainsFunc(req.Members, func(m kmsg.LeaveGroupRequestMember) bool {
		return m.MemberID == "" || strings.Contains(textOf(m.Reason), "by an admin") // the default reason of Java's admin client
	})
}

// fromBroker reports whether another broker sent the request. Without a cluster secret, the client id is the only
// indication.
func fromBroker(r *request) bool {
	return r.principal.Type == nodes.PrincipalType || !r.conn.s.requireNodeAuth && strings.HasPrefix(textOf(r.header.ClientID), "broker-")
}

// certificateMechanism is the value of the audit event's api field for authentication by client certificate.
const certificateMechanism = "SSL"

var errAuthAbandoned = errors.New("the connection ended during authentication")

// noteAuthentication records a successful or failed authentication.
func (c *conn) noteAuthentication(mechanism string, err error) {
	e := audit.Event{Event: audit.LoggedIn, Host: c.ip, Listener: c.listener, Client: textOf(c.clientID), API: mechanism}
	if err == nil {
		e.Principal = c.principal.String()
		e.Groups = c.groups.String()
		if l := c.credentials.sasl.Load(); l != nil && l.TokenID != "" {
			e.Detail = "delegation token " + l.TokenID
		}
	} else {
		e.Event = audit.Failed
		e.Reason = err.Error()
	}
	if failure, ok := errors.AsType[*security.LoginError](err); ok {
		e.User = failure.User
	}
	c.s.audit.Note(e)
}

// noteRejectedCertificate records a TLS handshake that failed because of the certificate that the client presented.
func (c *conn) noteRejectedCertificate(err error) {
	if rejected, ok := errors.AsType[*tls.CertificateVerificationError](err); ok && len(rejected.UnverifiedCertificates) > 0 {
		c.noteAuthentication(certificateMechanism, security.WithUser(err, rejected.UnverifiedCertificates[0].Subject.String()))
	}
}
