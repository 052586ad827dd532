package rest

import (
	"log/slog"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/registry/internal/state"
	"github.com/streambus/streambus/security"
	"github.com/streambus/streambus/security/audit"
)

// access implements state.Access with topic and cluster ACLs, because Kafka's tools know no resource type for subjects.
type access struct {
	who    security.Client
	rights Rights
	log    *audit.Log
	api    string
	denial *permission // audited once, although a request may be evaluated on several images
}

type permission struct {
	operation kmsg.ACLOperation
	resource  kmsg.ACLResourceType
	name      string
}

func onCluster(operation kmsg.ACLOperation) permission {
	return permission{operation, kmsg.ACLResourceTypeCluster, security.TheCluster}
}

func onSubject(operation kmsg.ACLOperation, s state.Subject) permission {
	if s == "" || s.Name() == "" && operation != state.Describe {
		return onCluster(operation)
	}
	return permission{operation, kmsg.ACLResourceTypeTopic, s.Topic()}
}

func (a *access) has(p permission) bool { return a.rights(p.operation, p.resource, p.name) }

func (a *access) Principal() string { return a.who.Principal.String() }

// Allows lets everyone who may read a subject read the global settings, which that subject inherits. An ACL on the prefix of another context
// covers that context's settings.
func (a *access) Allows(operation kmsg.ACLOperation, s state.Subject) bool {
	if a.has(onSubject(operation, s)) {
		return true
	}
	return operation == state.Describe && s.Name() == "" &&
		(a.rights(operation, kmsg.ACLResourceTypeTopic, string(s)) || a.has(onCluster(kmsg.ACLOperationDescribeConfigs)))
}

func (a *access) Require(operation kmsg.ACLOperation, s state.Subject) error {
	if a.Allows(operation, s) {
		return nil
	}
	return a.deny(onSubject(operation, s))
}

func (a *access) deny(p permission) error {
	a.denial = &p
	return state.Forbidden.With("%s needs %s permission on %s:%s.", a.who.Principal, p.operation, p.resource, p.name)
}

func (a *access) event(kind audit.Kind, resource string) audit.Event {
	return audit.Event{Event: kind, Principal: a.who.Principal.String(), Groups: a.who.Groups.String(), Host: a.who.Address.String(),
		Listener: "registry", API: a.api, Resource: resource}
}

func (a *access) auditDenial() {
	if p := a.denial; p != nil {
		e := a.event(audit.Denied, p.resource.String()+":"+p.name)
		e.Operation = p.operation.String()
		e.Code = strconv.Itoa(int(state.Forbidden))
		a.log.Note(e)
	}
}

func (a *access) auditChange(resource, detail string, err error) {
	e := a.event(audit.Changed, resource)
	e.Detail = detail
	if err != nil {
		e.Code = strconv.Itoa(int(errorOf(err).Code))
	}
	a.log.Note(e)
}

// logDeletion writes the deletion of a subject or a version to the node's log, whether or not an audit log is configured.
func (a *access) logDeletion(log *slog.Logger, subject state.Subject, request string, err error) {
	const message = "schema deleted"
	attrs := []any{"resource", string(subject), "detail", request, "principal", a.who.Principal.String(), "host", a.who.Address.String()}
	if err != nil {
		log.Warn("deletion may have taken effect", append([]any{"deletion", message, "error", err}, attrs...)...)
		return
	}
	log.Info(message, attrs...)
}
