package broker

import (
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/extension"
	"github.com/streambus/streambus/kafkaproto"
)

func TestPrivateCallFailsClosed(t *testing.T) {
	denyClusterAction := func(operation kmsg.ACLOperation) error {
		if operation == kmsg.ACLOperationClusterAction {
			return kafkaproto.ErrClusterAuthorizationFailed
		}
		return nil
	}
	for name, c := range map[string]struct {
		checks  []kmsg.ACLOperation
		allowed bool
	}{
		"granted":              {[]kmsg.ACLOperation{kmsg.ACLOperationDescribe}, true},
		"no check":             {nil, false},
		"ignored denial":       {[]kmsg.ACLOperation{kmsg.ACLOperationClusterAction}, false},
		"ACL not in the table": {[]kmsg.ACLOperation{kmsg.ACLOperationRead}, false},
	} {
		result, err := runPrivateCall(extension.Health, nil, denyClusterAction, func(authorize func(kmsg.ACLOperation) error) ([]byte, error) {
			for _, operation := range c.checks {
				_ = authorize(operation)
			}
			return []byte("{}"), nil
		})
		if denied := errors.Is(err, kafkaproto.ErrClusterAuthorizationFailed); denied == c.allowed || (result != nil) != c.allowed {
			t.Errorf("%s: %q, %v; want allowed = %v", name, result, err, c.allowed)
		}
	}
}
