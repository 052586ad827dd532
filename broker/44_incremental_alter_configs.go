package broker

// IncrementalAlterConfigs (key 44): changes single properties of topics, brokers, groups and client metrics subscriptions (KIP-339)
//
// Versions: 0-1.
//
// Behaviour:
//   - A property can be set or deleted. Values can be added to a list and removed from it.
//   - Each resource is changed atomically, and independently of the others.
//   - The level of the only logger, root, can be set to one of Kafka's names of levels (KIP-412). That changes this process only; after a
//     restart log.level applies again.

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/config"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

func handleIncrementalAlterConfigs(s *Server, r *request) {
	req := r.req.(*kmsg.IncrementalAlterConfigsRequest)
	changes := make([]configChange, len(req.Resources))
	for i := range req.Resources {
		asked, c := &req.Resources[i], &changes[i]
		c.ChangeConfig = controller.ChangeConfig{
			Kind: controller.ConfigKind(asked.ResourceType), Name: asked.ResourceName,
			Set: map[string]*string{}, Append: map[string]string{}, Subtract: map[string]string{},
		}
		for j := range asked.Configs {
			c.add(asked.Configs[j].Name, asked.Configs[j].Op, asked.Configs[j].Value)
		}
		if asked.ResourceType == kmsg.ConfigResourceTypeBrokerLogger {
			c.logger = asked
		}
	}
	if err := s.changeConfigs(r, changes, req.ValidateOnly); err != nil {
		r.fail(err)
		return
	}
	resp := kmsg.NewPtrIncrementalAlterConfigsResponse()
	resp.Resources = []kmsg.IncrementalAlterConfigsResponseResource{}
	for i := range req.Resources {
		out := kmsg.NewIncrementalAlterConfigsResponseResource()
		out.ResourceType, out.ResourceName = req.Resources[i].ResourceType, req.Resources[i].ResourceName
		out.ErrorCode, out.ErrorMessage = kafkaproto.Code(changes[i].err), kafkaproto.Message(changes[i].err)
		resp.Resources = append(resp.Resources, out)
	}
	r.reply(resp)
}

// changeLogger sets the level of the log. It returns errComplete on success.
func (s *Server) changeLogger(asked *kmsg.IncrementalAlterConfigsRequestResource, validateOnly bool) error {
	if err := s.mustBeThisNode(asked.ResourceName, "Unexpected node id. Expected %d, but received %s"); err != nil {
		return err
	}
	// Operations are checked before names: a request may also name loggers that only Kafka has, where its invalid operation decides the error.
	for i := range asked.Configs {
		if err := checkLoggerOperation(&asked.Configs[i]); err != nil {
			return err
		}
	}
	for i := range asked.Configs {
		if err := checkLoggerLevel(&asked.Configs[i]); err != nil {
			return err
		}
	}
	for i := range asked.Configs {
		if level, ok := config.ParseLevel(*asked.Configs[i].Value); ok && !validateOnly {
			s.config.SetLevel(level)
		}
	}
	return errComplete
}

func checkLoggerOperation(c *kmsg.IncrementalAlterConfigsRequestResourceConfig) error {
	switch {
	case c.Op == kmsg.IncrementalAlterConfigOpAppend || c.Op == kmsg.IncrementalAlterConfigOpSubtract:
		return kafkaproto.ErrInvalidRequest.With("%s operation is not allowed for the BROKER_LOGGER resource", c.Op)
	case c.Name == rootLogger && c.Op == kmsg.IncrementalAlterConfigOpDelete:
		return kafkaproto.ErrInvalidRequest.With("Removing the log level of the root logger is not allowed")
	case c.Op != kmsg.IncrementalAlterConfigOpSet && c.Op != kmsg.IncrementalAlterConfigOpDelete:
		return kafkaproto.ErrInvalidRequest.With("Unknown operation type %d is not allowed for the BROKER_LOGGER resource", int8(c.Op))
	}
	return nil
}

func checkLoggerLevel(c *kmsg.IncrementalAlterConfigsRequestResourceConfig) error {
	if c.Name != rootLogger {
		return kafkaproto.ErrInvalidConfig.With("Logger %s does not exist!", c.Name)
	}
	if _, ok := config.ParseLevel(*c.Value); !ok {
		return kafkaproto.ErrInvalidConfig.With("Cannot set the log level of %s to %s as it is not a supported log level. "+
			"Valid log levels are DEBUG, ERROR, FATAL, INFO, TRACE, WARN", c.Name, *c.Value)
	}
	return nil
}
