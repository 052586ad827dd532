package broker

// DescribeConfigs (key 32): returns the configs of topics, brokers, groups, client metrics subscriptions and loggers
//
// Versions: 0-4. Config sources and synonyms (KIP-226) from 1, types and documentation from 3. Kafka 4 has removed
// version 0, which reports only whether a value is the default. It is kept for old clients.
//
// Behaviour:
//   - All configs are listed, including defaults, unless the request names specific ones. Unknown names are omitted.
//   - Sensitive values are null.
//   - A broker describes only itself. An empty broker name selects the cluster-wide defaults.
//   - Group configs follow KIP-848, and subscriptions KIP-714. The only logger is root (KIP-412).

import (
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/broker/internal/forwarding"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/kafkaproto"
)

func handleDescribeConfigs(s *Server, r *request) {
	req := r.req.(*kmsg.DescribeConfigsRequest)
	resp := kmsg.NewPtrDescribeConfigsResponse()
	resp.Resources = []kmsg.DescribeConfigsResponseResource{}
	// Count the resources other than topics. Any group or subscription name returns the defaults, so the size of the
	// cluster does not bound the response.
	others := int64(0)
	for i := range req.Resources {
		if req.Resources[i].ResourceType != kmsg.ConfigResourceTypeTopic {
			others++
		}
		if !describable(req.Resources[i].ResourceType) {
			r.fail(kafkaproto.ErrInvalidRequest.With("Unexpected resource type %d for resource %s",
				req.Resources[i].ResourceType, req.Resources[i].ResourceName))
			return
		}
	}
	if limit := s.memory.maxCost / configsCost; others > limit {
		r.fail(kafkaproto.ErrInvalidRequest.With("a request may describe %d resources other than topics", limit))
		return
	}
	image := s.quorum.Image()
	for i := range req.Resources {
		resp.Resources = append(resp.Resources, s.describeResource(r, image, req, &req.Resources[i]))
	}
	r.reply(resp)
}

func describable(t kmsg.ConfigResourceType) bool {
	switch t {
	case kmsg.ConfigResourceTypeTopic, kmsg.ConfigResourceTypeBroker, kmsg.ConfigResourceTypeBrokerLogger,
		kmsg.ConfigResourceTypeClientMetrics, kmsg.ConfigResourceTypeGroupConfig:
		return true
	}
	return false
}

func (s *Server) describeResource(r *request, image *controller.Image, req *kmsg.DescribeConfigsRequest, requested *kmsg.DescribeConfigsRequestResource) kmsg.DescribeConfigsResponseResource {
	out := kmsg.NewDescribeConfigsResponseResource()
	out.ResourceType, out.ResourceName = requested.ResourceType, requested.ResourceName
	out.ErrorMessage = kmsg.StringPtr("")
	out.Configs = []kmsg.DescribeConfigsResponseResourceConfig{}
	err := r.authorizeConfigs(kmsg.ACLOperationDescribeConfigs, requested.ResourceType, requested.ResourceName)
	if err == nil && r.source != nil && requested.ResourceType == kmsg.ConfigResourceTypeTopic && forwarding.IsDeleted(r.source, image, requested.ResourceName) {
		err = kafkaproto.ErrUnknownTopicOrPartition
	}
	var configs []config.Described
	if err == nil {
		requested.ResourceName = r.conn.ownName(requested.ResourceType, requested.ResourceName)
		configs, err = s.configsOf(image, requested)
	}
	if err != nil {
		out.ErrorCode = kafkaproto.Code(err)
		if message := kafkaproto.Message(err); message != nil {
			out.ErrorMessage = message
		}
		return out
	}
	for i := range configs {
		d := &configs[i]
		if len(requested.ConfigNames) > 0 && !slices.Contains(requested.ConfigNames, d.Name) {
			continue
		}
		out.Configs = append(out.Configs, describedConfig(d, req))
	}
	return out
}

// configsOf lists the properties of a resource.
func (s *Server) configsOf(image *controller.Image, requested *kmsg.DescribeConfigsRequestResource) ([]config.Described, error) {
	name := requested.ResourceName
	switch requested.ResourceType {
	case kmsg.ConfigResourceTypeTopic:
		if err := controller.ValidateTopicName(name); err != nil {
			return nil, err
		}
		if _, ok := image.Topic(name); !ok {
			return nil, kafkaproto.ErrUnknownTopicOrPartition
		}
		return s.describeTopicConfigs(image, name, requested.ConfigNames), nil
	case kmsg.ConfigResourceTypeBroker:
		if name == "" {
			return s.config.DescribeCluster(), nil
		}
		if id, err := brokerNamed(name); err != nil {
			return nil, err
		} else if id != s.nodeID {
			return nil, kafkaproto.ErrInvalidRequest.With("Unexpected broker id, expected %d or empty string, but received %s", s.nodeID, name)
		}
		return s.config.DescribeBroker(), nil
	case kmsg.ConfigResourceTypeBrokerLogger:
		if name == "" {
			return nil, kafkaproto.ErrInvalidRequest.With("Broker id must not be empty")
		}
		if id, err := brokerNamed(name); err != nil {
			return nil, err
		} else if id != s.nodeID {
			return nil, kafkaproto.ErrInvalidRequest.With("Unexpected broker id, expected %d but received %s", s.nodeID, name)
		}
		return s.loggers(), nil
	case kmsg.ConfigResourceTypeClientMetrics:
		if name == "" {
			return nil, kafkaproto.ErrInvalidRequest.With("Client metrics subscription name must not be empty")
		}
		return config.DescribeClientMetrics(image.Config(controller.ClientMetricsConfig, name)), nil
	default:
		if name == "" {
			return nil, kafkaproto.ErrInvalidRequest.With("Group name must not be empty")
		}
		return s.config.DescribeGroup(image.Config(controller.GroupConfig, name)), nil
	}
}

func brokerNamed(name string) (int32, error) {
	id, err := strconv.ParseInt(name, 10, 32)
	if err != nil {
		return 0, kafkaproto.ErrInvalidRequest.With("Broker id must be an integer, but it is: %s", name)
	}
	return int32(id), nil
}

// rootLogger is the name of the only logger.
const rootLogger = "root"

// loggers lists the loggers, with Kafka's names for their levels.
func (s *Server) loggers() []config.Described {
	level := config.LevelName(s.config.Level())
	return []config.Described{{Name: rootLogger, Value: &level, Source: config.SourceLogger}}
}

func describedConfig(d *config.Described, req *kmsg.DescribeConfigsRequest) kmsg.DescribeConfigsResponseResourceConfig {
	out := kmsg.NewDescribeConfigsResponseResourceConfig()
	out.Name, out.Value, out.ReadOnly, out.IsSensitive = d.Name, d.Value, d.ReadOnly, d.Sensitive
	out.Source, out.IsDefault = kmsg.ConfigSource(d.Source), d.Source == config.SourceDefault
	out.ConfigType = configTypes[d.Type]
	out.ConfigSynonyms = []kmsg.DescribeConfigsResponseResourceConfigConfigSynonym{}
	if req.IncludeSynonyms {
		for _, s := range d.Synonyms {
			synonym := kmsg.NewDescribeConfigsResponseResourceConfigConfigSynonym()
			synonym.Name, synonym.Value, synonym.Source = s.Name, s.Value, kmsg.ConfigSource(s.Source)
			out.ConfigSynonyms = append(out.ConfigSynonyms, synonym)
		}
	}
	if req.IncludeDocumentation && d.Doc != "" {
		out.Documentation = &d.Doc
	}
	return out
}

var configTypes = map[config.Type]kmsg.ConfigType{
	config.Boolean: kmsg.ConfigTypeBoolean, config.String: kmsg.ConfigTypeString, config.Int: kmsg.ConfigTypeInt,
	config.Short: kmsg.ConfigTypeShort, config.Long: kmsg.ConfigTypeLong, config.Double: kmsg.ConfigTypeDouble,
	config.List: kmsg.ConfigTypeList, config.Class: kmsg.ConfigTypeClass, config.Password: kmsg.ConfigTypePassword,
}
