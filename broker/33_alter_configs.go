package broker

// AlterConfigs (key 33): replaces all properties that are set on a topic, broker, group or client metrics subscription
//
// Versions: 0-2.
//
// Behaviour:
//   - Properties that the request does not name are reset. Null values are rejected.
//   - Each resource is changed atomically, and independently of the others.
//   - Clients should use IncrementalAlterConfigs (KIP-339) instead.

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

func handleAlterConfigs(s *Server, r *request) {
	req := r.req.(*kmsg.AlterConfigsRequest)
	changes := make([]configChange, len(req.Resources))
	for i := range req.Resources {
		requested, c := &req.Resources[i], &changes[i]
		c.ChangeConfig = controller.ChangeConfig{
			Kind: controller.ConfigKind(requested.ResourceType), Name: requested.ResourceName, Full: true, Set: map[string]*string{},
		}
		for j := range requested.Configs {
			c.add(requested.Configs[j].Name, kmsg.IncrementalAlterConfigOpSet, requested.Configs[j].Value)
		}
	}
	if err := s.changeConfigs(r, changes, req.ValidateOnly); err != nil {
		r.fail(err)
		return
	}
	resp := kmsg.NewPtrAlterConfigsResponse()
	resp.Resources = []kmsg.AlterConfigsResponseResource{}
	for i := range req.Resources {
		out := kmsg.NewAlterConfigsResponseResource()
		out.ResourceType, out.ResourceName = req.Resources[i].ResourceType, req.Resources[i].ResourceName
		out.ErrorCode, out.ErrorMessage = kafkaproto.Code(changes[i].err), kafkaproto.Message(changes[i].err)
		resp.Resources = append(resp.Resources, out)
	}
	r.reply(resp)
}
