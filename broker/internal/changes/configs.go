package changes

import (
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/text/redact"
	"github.com/streambus/streambus/security/audit"
)

// setting is one operation on a property.
type setting struct {
	op    kmsg.IncrementalAlterConfigOp
	name  string
	value *string
}

type configResource struct {
	kind kmsg.ConfigResourceType
	name string
}

func (l *List) alterConfigs(req *kmsg.AlterConfigsRequest, resp *kmsg.AlterConfigsResponse) {
	l.DryRun = req.ValidateOnly
	codes := outcomes[configResource]{}
	for _, r := range resp.Resources {
		codes.set(configResource{r.ResourceType, r.ResourceName}, r.ErrorCode)
	}
	for _, r := range req.Resources {
		var settings []setting
		for _, c := range r.Configs {
			settings = append(settings, setting{name: c.Name, value: c.Value})
		}
		resource := configNames(r.ResourceName, settings)
		code := codes[configResource{r.ResourceType, r.ResourceName}]
		l.add(resource, code, "replace all %v configs", r.ResourceType)
		l.settings(resource, code, r.ResourceType, settings)
	}
}

func (l *List) incrementalAlterConfigs(req *kmsg.IncrementalAlterConfigsRequest, resp *kmsg.IncrementalAlterConfigsResponse) {
	l.DryRun = req.ValidateOnly
	codes := outcomes[configResource]{}
	for _, r := range resp.Resources {
		codes.set(configResource{r.ResourceType, r.ResourceName}, r.ErrorCode)
	}
	for _, r := range req.Resources {
		var settings []setting
		for _, c := range r.Configs {
			settings = append(settings, setting{c.Op, c.Name, c.Value})
		}
		l.settings(configNames(r.ResourceName, settings), codes[configResource{r.ResourceType, r.ResourceName}], r.ResourceType, settings)
	}
}

// configNames joins the names of a resource and its changed properties. The cluster-wide broker default has no name.
func configNames(resource string, settings []setting) string {
	var all []string
	if resource != "" {
		all = append(all, resource)
	}
	for _, s := range settings {
		all = append(all, s.name)
	}
	return names(all...)
}

func (l *List) settings(resource string, code int16, kind kmsg.ConfigResourceType, settings []setting) {
	for _, s := range settings {
		value := "=[hidden]"
		switch {
		case s.value == nil || s.op == kmsg.IncrementalAlterConfigOpDelete:
			value = ""
		case isPublic(kind, s.name, code):
			value = "=" + strconv.Quote(audit.Truncate(redact.URLs(*s.value), maxValueBytes))
		}
		l.add(resource, code, "%v %v %s%s", s.op, kind, names(s.name), value)
	}
}

// withoutSecrets lists the resource types that accept only known properties, none of which is a password.
var withoutSecrets = []kmsg.ConfigResourceType{
	kmsg.ConfigResourceTypeGroupConfig, kmsg.ConfigResourceTypeClientMetrics, kmsg.ConfigResourceTypeBrokerLogger,
}

// isPublic reports whether a value may be logged. The value of an unknown property may not, because it could be a
// password with a misspelled name.
func isPublic(kind kmsg.ConfigResourceType, name string, code int16) bool {
	if slices.Contains(withoutSecrets, kind) {
		return code == 0
	}
	key, known := config.LookupDynamic(name)
	if kind == kmsg.ConfigResourceTypeTopic {
		key, known = config.LookupTopic(name)
	}
	return known && !key.Sensitive
}
