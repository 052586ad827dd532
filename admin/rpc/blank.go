package rpc

import (
	"slices"
	"strings"

	"connectrpc.com/connect/v2"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
)

// checksBlanks reports whether a method may change anything. The produce streams are left out for speed: a blank topic does not exist.
func checksBlanks(spec connect.Spec) bool {
	if spec.Procedure == v1.RecordServiceProduceStreamProcedure || spec.Procedure == v1.RecordServiceProduceBatchesProcedure {
		return false
	}
	options := spec.Schema.(protoreflect.MethodDescriptor).Options().(*descriptorpb.MethodOptions)
	return options.GetIdempotencyLevel() != descriptorpb.MethodOptions_NO_SIDE_EFFECTS
}

// blankAllowed lists the fields of modifying requests that may consist of white space. Kafka allows such a group id.
var blankAllowed = []protoreflect.FullName{
	"streambus.v1.SetPasswordRequest.password", "streambus.v1.DeleteGroupsRequest.groups", "streambus.v1.DeleteOffsetsRequest.group",
}

// blankChecker is the stream of a modifying call. It rejects a request with a blank string, or with an empty one in a list, because
// trimming would make that a missing value, which may select everything.
type blankChecker struct{ connect.ServerStream }

// Receive implements connect.ServerStream.
func (c blankChecker) Receive(msg any) error {
	err := c.ServerStream.Receive(msg)
	if err != nil {
		return err
	}
	msg.(proto.Message).ProtoReflect().Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		if f.Kind() == protoreflect.StringKind && hasBlank(f, v) && !slices.Contains(blankAllowed, f.FullName()) {
			err = invalid("%s: a value is empty", f.JSONName())
		}
		return err == nil
	})
	return err
}

func hasBlank(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
	if !f.IsList() {
		return strings.TrimSpace(v.String()) == ""
	}
	for i := range v.List().Len() {
		if strings.TrimSpace(v.List().Get(i).String()) == "" {
			return true
		}
	}
	return false
}
