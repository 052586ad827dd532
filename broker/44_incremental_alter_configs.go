package broker

// IncrementalAlterConfigs (key 44): changes individual configs of topics, brokers, groups and client metrics
// subscriptions (KIP-339)
//
// Versions: 0-1.
//
// Behaviour:
//   - SET, DELETE, APPEND and SUBTRACT are supported.
//   - Each resource is changed atomically, and independently of the others.
//   - The only logger, root, can be set to any of Kafka's log levels (KIP-412). That affects only this process, and
//     log.level applies again after a restart.

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/kafkaproto"
)

func handleIncrementalAlterConfigs(s *Server, r *request) {
	req := r.req.(*kmsg.IncrementalAlterConfigsRequest)
	changes := make([]configChange, len(req.Resources))
	for i := range req.Resources {
		requested, c := &req.Resources[i], &changes[i]
		c.ChangeConfig = controller.ChangeConfig{
			Kind: controller.ConfigKind(requested.ResourceType), Name: requested.ResourceName,
			Set: map[string]*string{}, Append: map[string]string{}, Subtract: map[string]string{},
		}
		for j := range requested.Configs {
			c.add(requested.Configs[j].Name, requested.Configs[j].Op, requested.Configs[j].Value)
		}
		if requested.ResourceType == kmsg.ConfigResourceTypeBrokerLogger {
			c.logger = requested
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

// changeLogger sets the log level. It returns errAppliedLocally on success.
func (s *Server) changeLogger(requested *kmsg.IncrementalAlterConfigsRequestResource, validateOnly bool) error {
	if err := s.mustBeThisNode(requested.ResourceName, "Unexpected node id. Expected %d, but received %s"); err != nil {
		return err
	}
	// Check all operations before any names. A request may name loggers that exist only in Kafka, and an invalid
	// operation must then produce the same error as it does there.
	for i := range requested.Configs {
		if err := checkLoggerOperation(&requested.Configs[i]); err != nil {
			return err
		}
	}
	for i := range requested.Configs {
		if err := checkLoggerLevel(&requested.Configs[i]); err != nil {
			return err
		}
	}
	for i := range requested.Configs {
		if level, ok := config.ParseLevel(*requested.Configs[i].Value); ok && !validateOnly {
			s.config.SetLevel(level)
		}
	}
	return errAppliedLocally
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
