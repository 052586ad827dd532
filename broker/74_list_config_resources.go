package broker

// ListConfigResources (key 74): lists the resources that have configs (KIP-1142)
//
// Versions: 0-1. Version 0 (ListClientMetricsResources, KIP-714) lists only client metrics subscriptions.
//
// Behaviour:
//   - Topics, brokers and broker loggers are always listed. Groups and client metrics subscriptions are listed if they
//     have a config set.
//   - An empty type list selects all types. An unknown type fails the request with UNSUPPORTED_VERSION.

import (
	"iter"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

// listedTypes are the types of resources that can be listed, in the order in which Kafka lists them.
var listedTypes = []kmsg.ConfigResourceType{
	kmsg.ConfigResourceTypeGroupConfig, kmsg.ConfigResourceTypeClientMetrics, kmsg.ConfigResourceTypeBrokerLogger,
	kmsg.ConfigResourceTypeBroker, kmsg.ConfigResourceTypeTopic,
}

func handleListConfigResources(s *Server, r *request) {
	req := r.req.(*kmsg.ListConfigResourcesRequest)
	resp := kmsg.NewPtrListConfigResourcesResponse()
	resp.ConfigResources = []kmsg.ListConfigResourcesResponseConfigResource{}
	wanted := req.ResourceTypes
	if req.Version == 0 {
		wanted = []int8{int8(kmsg.ConfigResourceTypeClientMetrics)}
	}
	for _, t := range wanted {
		if !slices.Contains(listedTypes, kmsg.ConfigResourceType(t)) {
			resp.ErrorCode = kafkaproto.ErrUnsupportedVersion.Num
			r.reply(resp)
			return
		}
	}
	t := r.conn.topology(s.quorum.Image())
	for _, kind := range listedTypes {
		if len(wanted) > 0 && !slices.Contains(wanted, int8(kind)) {
			continue
		}
		for name := range t.configResources(kind) {
			out := kmsg.NewListConfigResourcesResponseConfigResource()
			out.Name, out.Type = name, int8(kind)
			resp.ConfigResources = append(resp.ConfigResources, out)
		}
	}
	r.reply(resp)
}

// configResources iterates over the names of the resources of a type.
func (t topology) configResources(kind kmsg.ConfigResourceType) iter.Seq[string] {
	switch kind {
	case kmsg.ConfigResourceTypeGroupConfig, kmsg.ConfigResourceTypeClientMetrics:
		return t.image.ConfigNames(controller.ConfigKind(kind))
	case kmsg.ConfigResourceTypeTopic:
		return func(yield func(string) bool) {
			for topic := range t.image.Topics() {
				if !yield(topic.Name) {
					return
				}
			}
		}
	}
	return func(yield func(string) bool) {
		for b := range t.advertised() {
			if !b.Fenced && t.reachable(b) && !yield(strconv.Itoa(int(b.ID))) {
				return
			}
		}
	}
}
