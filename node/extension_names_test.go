package node

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/extension"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

func TestPrivateTagsAndNamesAreUnique(t *testing.T) {
	type field struct {
		api kmsg.Key
		tag uint32
	}
	tags := map[field]bool{{kmsg.DescribeLogDirs, kafkaproto.TagDirSize}: true, {kmsg.DescribeLogDirs, kafkaproto.TagDirImported}: true}
	for _, call := range extension.Calls {
		for _, tag := range []uint32{call.Tag, call.ErrorTag} {
			if tag != 0 && tags[field{call.API, tag}] {
				t.Errorf("%s: tag %d of %s is taken", call.Name, tag, call.API.Name())
			}
			tags[field{call.API, tag}] = true
		}
	}
	for _, service := range extension.Services {
		if extension.ServiceNamed(service.Name) != service {
			t.Errorf("two services are named %q", service.Name)
		}
		if _, err := security.ParseClient(service.Name); err == nil || strings.HasPrefix(service.Name, gatewayPrefix) {
			t.Errorf("the service %q could be mistaken for a client", service.Name)
		}
	}
}
