package rpc

import (
	"slices"
	"strconv"
	"strings"

	"connectrpc.com/connect/v2"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/internal/budget"
	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/kafkaproto"
)

const (
	// maxACLs limits the combinations of an ACL request, each of which is compared with the existing ACLs. maxACLBytes limits their names.
	maxACLs     = 1000
	maxACLBytes = 1 << 20
	// maxFilterBytes limits a text that is searched for in every row of a list.
	maxFilterBytes = 1024
)

// limitChecker is the stream of every call. It applies the limits on fields, so that a new method has them too.
type limitChecker struct {
	connect.ServerStream
	request *budget.Request
}

// Receive implements connect.ServerStream.
func (c limitChecker) Receive(msg any) error {
	if err := c.ServerStream.Receive(msg); err != nil {
		return err
	}
	switch m := msg.(type) {
	case *v1.Record, *v1.Batch:
		return nil // recordToWrite checks these without reflection
	case *v1.ProduceRequest:
		return checkKnownFields(m.ProtoReflect())
	case *v1.ReadRequest, *v1.SearchRequest, *v1.ConsumeRequest:
		c.request.NextMessage() // a stream must not keep the memory for decoding
	case interface{ GetFilter() string }:
		if len(m.GetFilter()) > maxFilterBytes {
			return invalid("filter: longer than %d bytes", maxFilterBytes)
		}
	case aclRequest:
		if err := checkCombinations(m); err != nil {
			return err
		}
	}
	return new(fieldLimits).message(msg.(proto.Message).ProtoReflect())
}

// fieldLimits checks the strings and lists of one request.
type fieldLimits struct{ textBytes int }

// checkKnownFields rejects the fields of a newer client. Ignoring them could drop a filter, or the safe form of a call.
func checkKnownFields(m protoreflect.Message) error {
	if unknown := m.GetUnknown(); len(unknown) > 0 {
		number, _, _ := protowire.ConsumeTag(unknown)
		return invalid("%s has no field number %d in this release", m.Descriptor().Name(), number)
	}
	return nil
}

func (l *fieldLimits) message(m protoreflect.Message) (err error) {
	if err := checkKnownFields(m); err != nil {
		return err
	}
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch {
		case f.IsList() && v.List().Len() > budget.MaxListLength, f.IsMap() && v.Map().Len() > budget.MaxListLength:
			err = invalid("%s: more than %d elements", f.JSONName(), budget.MaxListLength)
		case f.IsList():
			for i := 0; i < v.List().Len() && err == nil; i++ {
				err = l.value(f, v.List().Get(i))
			}
		case f.IsMap():
			v.Map().Range(func(key protoreflect.MapKey, v protoreflect.Value) bool {
				if err = l.value(f, key.Value()); err == nil {
					err = l.value(f, v)
				}
				return err == nil
			})
		default:
			err = l.value(f, v)
		}
		return err == nil
	})
	return err
}

func (l *fieldLimits) value(f protoreflect.FieldDescriptor, v protoreflect.Value) error {
	switch v := v.Interface().(type) {
	case protoreflect.Message:
		return l.message(v)
	case string:
		switch l.textBytes += len(v); {
		case len(v) > budget.MaxStringBytes && f.Name() != "replica_assignment":
			return invalid("%s: a value is longer than %d bytes", f.JSONName(), budget.MaxStringBytes)
		case l.textBytes > budget.MaxTextBytes:
			return invalid("the strings of the request exceed %d bytes: split it", budget.MaxTextBytes)
		case f.Name() == "topic":
			return checkTopicLength(v)
		}
	}
	return nil
}

func checkTopicLength(topic string) error {
	if len(topic) > budget.MaxTopicBytes {
		return kafkaproto.ErrInvalidTopicException.With("topic name %.40q is longer than %d characters", topic, budget.MaxTopicBytes)
	}
	return nil
}

// checkCombinations bounds the product of resources, principals, hosts and operations before it is built.
func checkCombinations(r aclRequest) error {
	principals := slices.Concat(r.GetAllowPrincipals(), r.GetDenyPrincipals())
	if filter, ok := r.(interface{ GetPrincipals() []string }); ok {
		principals = append(principals, filter.GetPrincipals()...)
	}
	resources := slices.Concat(r.GetTopics(), r.GetGroups(), r.GetTransactionalIds(), r.GetDelegationTokens(), r.GetUsers())
	count, size := 1, 0
	for _, names := range [][]string{resources, principals, slices.Concat(r.GetAllowHosts(), r.GetDenyHosts()), r.GetOperations()} {
		longest := 0
		for _, name := range names {
			longest = max(longest, len(name))
		}
		// A broker closes the connection for a longer string, and the client would retry until its timeout.
		if limit := budget.MaxStringBytes - len("User:"); longest > limit {
			return invalid("a name in an ACL is longer than %d bytes", limit)
		}
		size += longest
		if count *= max(len(names), 1); count > maxACLs || count*size > maxACLBytes {
			return invalid("the combinations of resources, principals, hosts and operations exceed %d ACLs or %d bytes: split the request",
				maxACLs, maxACLBytes)
		}
	}
	return nil
}

// parseSelections is operations.ParseSelections with a limit on the partitions that ranges such as orders:0-999999 expand to.
func parseSelections(list []string) ([]operations.PartitionSelection, error) {
	var count int64
	for _, selection := range list {
		topic, ranges, _ := strings.Cut(selection, ":")
		if err := checkTopicLength(topic); err != nil {
			return nil, err
		}
		for one := range strings.SplitSeq(ranges, ",") {
			low, high, _ := strings.Cut(strings.TrimSpace(one), "-")
			first, _ := strconv.ParseInt(low, 10, 32) // ParseSelections reports malformed numbers
			last, _ := strconv.ParseInt(high, 10, 32)
			if count += max(last-first, 0) + 1; count > budget.MaxListLength {
				return nil, invalid("more than %d partitions are listed: name whole topics, or split the request", budget.MaxListLength)
			}
		}
	}
	return operations.ParseSelections(list)
}

// distinct removes repeated names, each of which would repeat its work and its part of the response. It keeps the order.
func distinct(names []string) []string {
	seen := make(map[string]bool, len(names))
	return slices.DeleteFunc(names, func(name string) bool {
		repeated := seen[name]
		seen[name] = true
		return repeated
	})
}
