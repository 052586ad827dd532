package broker

// Authorization: the permissions that each request needs, and where they are checked.
//
// Every entry of the API table has a rule (api.needs), which is one of three kinds:
//   - noPermission: any client may send the request.
//   - onCluster(permission): the permission applies to the cluster as a whole, so dispatch checks it before the handler
//     runs. A denied request gets the error in every error field of its response (request.fail).
//   - eachResource(permissions...): the permissions apply to topics, groups or transactional ids, or any one of several
//     suffices. The handler calls request.authorize for each resource, at the same point as Kafka, because only the
//     handler knows how to continue with the authorized ones.
//
// ACLs come from the metadata image. All resources of a request are checked against the same snapshot.
//
// A server without an authorizer allows everything, at the cost of one branch per check.
// TestHandlersCheckDeclaredPermissions compares the checks that handlers make with their table entries.

import (
	"math"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/controller/topicconfig"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
	"github.com/streambus/streambus/security/nodes"
)

// permission is an ACL operation on a resource type.
type permission struct {
	operation kmsg.ACLOperation
	resource  kmsg.ACLResourceType
}

var (
	readTopic            = permission{kmsg.ACLOperationRead, kmsg.ACLResourceTypeTopic}
	writeTopic           = permission{kmsg.ACLOperationWrite, kmsg.ACLResourceTypeTopic}
	createTopic          = permission{kmsg.ACLOperationCreate, kmsg.ACLResourceTypeTopic}
	deleteTopic          = permission{kmsg.ACLOperationDelete, kmsg.ACLResourceTypeTopic}
	alterTopic           = permission{kmsg.ACLOperationAlter, kmsg.ACLResourceTypeTopic}
	describeTopic        = permission{kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeTopic}
	describeTopicConfigs = permission{kmsg.ACLOperationDescribeConfigs, kmsg.ACLResourceTypeTopic}
	alterTopicConfigs    = permission{kmsg.ACLOperationAlterConfigs, kmsg.ACLResourceTypeTopic}

	readGroup            = permission{kmsg.ACLOperationRead, kmsg.ACLResourceTypeGroup}
	deleteGroup          = permission{kmsg.ACLOperationDelete, kmsg.ACLResourceTypeGroup}
	describeGroup        = permission{kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeGroup}
	describeGroupConfigs = permission{kmsg.ACLOperationDescribeConfigs, kmsg.ACLResourceTypeGroup}
	alterGroupConfigs    = permission{kmsg.ACLOperationAlterConfigs, kmsg.ACLResourceTypeGroup}

	writeTransactionalID    = permission{kmsg.ACLOperationWrite, kmsg.ACLResourceTypeTransactionalId}
	describeTransactionalID = permission{kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeTransactionalId}

	createOnCluster       = permission{kmsg.ACLOperationCreate, kmsg.ACLResourceTypeCluster}
	deleteOnCluster       = permission{kmsg.ACLOperationDelete, kmsg.ACLResourceTypeCluster}
	alterCluster          = permission{kmsg.ACLOperationAlter, kmsg.ACLResourceTypeCluster}
	describeCluster       = permission{kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeCluster}
	clusterAction         = permission{kmsg.ACLOperationClusterAction, kmsg.ACLResourceTypeCluster}
	describeBrokerConfigs = permission{kmsg.ACLOperationDescribeConfigs, kmsg.ACLResourceTypeCluster}
	alterBrokerConfigs    = permission{kmsg.ACLOperationAlterConfigs, kmsg.ACLResourceTypeCluster}
	idempotentWrite       = permission{kmsg.ACLOperationIdempotentWrite, kmsg.ACLResourceTypeCluster}

	describeToken    = permission{kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeDelegationToken}
	createUserTokens = permission{kmsg.ACLOperationCreateTokens, kmsg.ACLResourceTypeUser}
	describeTokensOf = permission{kmsg.ACLOperationDescribeTokens, kmsg.ACLResourceTypeUser}
)

// clusterResource is the name of the only resource of type CLUSTER.
const clusterResource = security.TheCluster

// aclRule specifies which permissions an API needs, and which code checks them. The zero value is invalid.
type aclRule struct {
	checks      checkedBy
	permissions []permission
}

type checkedBy int8

const (
	notChecked checkedBy = iota + 1
	checkedByDispatch
	checkedByHandler
)

var noPermission = aclRule{checks: notChecked}

func onCluster(r permission) aclRule { return aclRule{checkedByDispatch, []permission{r}} }

func eachResource(permissions ...permission) aclRule { return aclRule{checkedByHandler, permissions} }

// authorizer decides whether a principal may perform an operation.
type authorizer interface {
	// subject returns the client's current ACL state. The connection's reader calls it for each request.
	subject(p *peer) *subject
	// allows reports whether the client has a permission on a resource. It is called from any goroutine, and for each
	// partition of a Produce or Fetch request.
	allows(s *subject, need permission, resource string) bool
	// allowsAny reports whether the client has a permission on at least one resource.
	allowsAny(r *request, need permission) bool
	superUser(who security.Principal) bool
}

// aclAuthorizer applies the cluster's ACLs, like Kafka's StandardAuthorizer.
type aclAuthorizer struct {
	security.Authorizer
	quorum          Quorum
	onUnknownGroups func(who security.Principal, operation kmsg.ACLOperation, on kmsg.ACLResourceType, name string) // may be nil
}

// newAuthorizer returns the configured authorizer, or nil if authorizer.class.name is not set.
func newAuthorizer(o *Options) authorizer {
	c := o.Config
	if c.String("authorizer.class.name") == "" {
		return nil
	}
	superUsers, _ := security.ParseSuperUsers(c.String("super.users")) // already validated by package config
	return &aclAuthorizer{security.Authorizer{SuperUsers: superUsers, AllowIfNoACL: c.Bool("allow.everyone.if.no.acl.found")}, o.Quorum, o.DeniedForUnknownGroups}
}

func (a *aclAuthorizer) subject(p *peer) *subject {
	rules := a.quorum.Image().Rules()
	if p.subject == nil || p.subject.Rules() != rules || p.subject.of != p.principal {
		p.subject = &subject{Subject: a.SubjectWithGroups(rules, *p.principal, p.groups), of: p.principal, groups: p.groups, address: p.address}
		if p.groups.Incomplete() {
			p.subject.ifComplete = a.SubjectWithGroups(rules, *p.principal, p.groups.WithIncomplete(false))
		}
	}
	return p.subject
}

func (a *aclAuthorizer) allows(s *subject, need permission, resource string) bool {
	allowed := s.allows(need, resource)
	if !allowed && a.onUnknownGroups != nil && s.allowsIfComplete(need, resource) {
		a.onUnknownGroups(*s.of, need.operation, need.resource, resource)
	}
	if allowed && need == readTopic {
		if original, isCopy := a.originalOf(resource); isCopy {
			return a.allows(s, need, original)
		}
	}
	return allowed
}

// originalOf returns the topic whose records a link has saved in TOPIC.lost. Its ACLs apply to those too.
func (a *aclAuthorizer) originalOf(topic string) (original string, isCopy bool) {
	original, isCopy = strings.CutSuffix(topic, ".lost")
	if !isCopy {
		return "", false
	}
	t, exists := a.quorum.Image().Topic(topic)
	return original, exists && t.KeepsLost()
}

func (a *aclAuthorizer) superUser(who security.Principal) bool { return a.SuperUsers[who] }

func (a *aclAuthorizer) allowsAny(r *request, need permission) bool {
	return r.subject.AllowsAny(r.subject.address, need.operation, need.resource)
}

// authorize returns nil if the request's principal has a permission on a resource. Otherwise it records the denial in
// the audit log, and returns Kafka's authorization error for the resource type.
func (r *request) authorize(need permission, resource string) error {
	return r.authorizeNamed(need, resource, need.resource != kmsg.ACLResourceTypeTopic) // only topics can be identified otherwise
}

// authorizeNamed is authorize for a caller that knows whether the request itself has the resource's name. See clientlist.Error.Named.
func (r *request) authorizeNamed(need permission, resource string, named bool) error {
	if r.may(need, resource) {
		return nil
	}
	err := errorFor(need)
	r.noteDenied(need, resource, err)
	r.traceDenial(need, resource, named, err)
	return err
}

// may reports whether the principal has a permission, without auditing a denial. Use it to filter listings, where a
// missing permission only omits an entry.
func (r *request) may(need permission, resource string) bool {
	s := r.conn.s
	if s.authorizer == nil && !s.requireNodeAuth {
		return true
	}
	switch {
	case r.principal.Type == nodes.PrincipalType: // it has the cluster secret, which also gives it control of the controller
		return true
	case s.authorizer != nil:
		return s.authorizer.allows(r.subject, need, resource)
	}
	return need != clusterAction // without an authorizer, only inter-broker requests are restricted
}

// Rights returns a function that checks the ACLs of a client that has no Kafka connection. The function reports whether
// the client may perform an operation on the named resource or, if the name is empty, on at least one resource. Without
// an authorizer it allows everything.
func Rights(c *config.Config, q Quorum, who security.Client) func(operation kmsg.ACLOperation, on kmsg.ACLResourceType, name string) bool {
	a, ok := newAuthorizer(&Options{Config: c, Quorum: q}).(*aclAuthorizer)
	if !ok {
		return func(kmsg.ACLOperation, kmsg.ACLResourceType, string) bool { return true }
	}
	s := a.SubjectWithGroups(q.Image().Rules(), who.Principal, who.Groups)
	return func(operation kmsg.ACLOperation, on kmsg.ACLResourceType, name string) bool {
		if name == "" {
			return s.AllowsAny(who.Address, operation, on)
		}
		return s.Allows(who.Address, operation, on, name)
	}
}

// errorFor returns Kafka's error for a missing permission.
func errorFor(need permission) error {
	switch need.resource {
	case kmsg.ACLResourceTypeDelegationToken, kmsg.ACLResourceTypeUser:
		return kafkaproto.ErrDelegationTokenAuthorizationFailed
	case kmsg.ACLResourceTypeTopic:
		return kafkaproto.ErrTopicAuthorizationFailed
	case kmsg.ACLResourceTypeGroup:
		return kafkaproto.ErrGroupAuthorizationFailed
	case kmsg.ACLResourceTypeTransactionalId:
		return kafkaproto.ErrTransactionalIDAuthorizationFailed
	}
	return kafkaproto.ErrClusterAuthorizationFailed
}

// mayOnAny reports whether the request's principal has a permission on at least one resource.
func (r *request) mayOnAny(need permission) bool {
	return r.conn.s.authorizer == nil || r.conn.s.authorizer.allowsAny(r, need)
}

// authorizeTopic is authorize for a topic that may be identified by id. An unknown id passes, because the caller's own
// lookup then fails with UNKNOWN_TOPIC_ID.
func (r *request) authorizeTopic(need permission, image *controller.Image, key partitionKey) error {
	if r.conn.s.authorizer == nil {
		return nil
	}
	if !key.byID {
		return r.authorizeNamed(need, key.name, true)
	}
	if t, ok := image.TopicByID(key.id); ok {
		return r.authorize(need, t.Name)
	}
	return nil
}

// authorizeEither returns nil if the principal has either the cluster permission or the permission on the resource.
// Otherwise it returns the error for the resource.
func (r *request) authorizeEither(cluster, need permission, resource string) error {
	if r.may(cluster, clusterResource) {
		return nil
	}
	return r.authorize(need, resource)
}

// authorizeConfigs authorizes an operation on the configs of a topic or group. All other config resources are
// authorized on the cluster.
func (r *request) authorizeConfigs(operation kmsg.ACLOperation, of kmsg.ConfigResourceType, name string) error {
	switch of {
	case kmsg.ConfigResourceTypeTopic:
		if operation == kmsg.ACLOperationAlterConfigs && topicconfig.Reserved(name, r.conn.s.config) {
			break // the configs of the schema registry's topic name its owner, so they need the cluster permission
		}
		return r.authorize(permission{operation, kmsg.ACLResourceTypeTopic}, name)
	case kmsg.ConfigResourceTypeGroupConfig:
		return r.authorize(permission{operation, kmsg.ACLResourceTypeGroup}, name)
	}
	return r.authorize(permission{operation, kmsg.ACLResourceTypeCluster}, clusterResource)
}

// The operations that Kafka defines for each resource type (KIP-430), as bit sets of operation codes.
const (
	topicOperations   int32 = 1<<3 | 1<<4 | 1<<5 | 1<<6 | 1<<7 | 1<<8 | 1<<10 | 1<<11
	clusterOperations int32 = 1<<5 | 1<<7 | 1<<8 | 1<<9 | 1<<10 | 1<<11 | 1<<12
	// groupOperations are READ, DELETE, DESCRIBE, DESCRIBE_CONFIGS and ALTER_CONFIGS.
	groupOperations        int32 = 1<<3 | 1<<6 | 1<<8 | 1<<10 | 1<<11
	operationsNotRequested int32 = math.MinInt32
)

// operations returns the subset of the operations in all that the principal may perform on a resource.
func (r *request) operations(on kmsg.ACLResourceType, resource string, all int32) int32 {
	if r.conn.s.authorizer == nil {
		return all
	}
	allowed := int32(0)
	for operation := kmsg.ACLOperationRead; operation <= kmsg.ACLOperationIdempotentWrite; operation++ {
		if all&(1<<operation) != 0 && r.may(permission{operation, on}, resource) {
			allowed |= 1 << operation
		}
	}
	return allowed
}

// operationsOnCluster returns the principal's authorized cluster operations, or none if it lacks DESCRIBE on the
// cluster.
func (r *request) operationsOnCluster() int32 {
	if !r.may(describeCluster, clusterResource) {
		return 0
	}
	return r.operations(kmsg.ACLResourceTypeCluster, clusterResource, clusterOperations)
}

// adminClientID is the client id with which Kafka's own tools may write to internal topics.
const adminClientID = "__admin_client"

// reservedTopic reports whether a client may not produce to a topic, whatever the ACLs allow.
func reservedTopic(topic, clientID string) bool {
	return topic == controller.LinkBackTopic || (kafkaproto.InternalTopic(topic) && clientID != adminClientID)
}
