package changes

import (
	"encoding/json"

	"github.com/streambus/streambus/security"
)

// DescribeLink describes a request about a cluster link. body is a wire.LinkRequest, of which only fields without secrets are decoded.
func DescribeLink(resource string, body []byte, code int16) *List {
	var req struct {
		DryRun           bool `json:"dry_run"`
		Force, Cancel    bool
		Mode             string
		Changed          []string
		DeleteMirrors    bool `json:"delete_mirrors"`
		IgnoreLateWrites bool `json:"ignore_late_writes"`
		Source           struct{ Bootstrap []string }
		Back             struct{ Bootstrap []string }
		Users            []struct {
			Name      string
			Mechanism int8
		}
		Settings struct {
			Topics, Groups, Rename string
			ExcludeTopics          string `json:"exclude_topics"`
			ExcludeGroups          string `json:"exclude_groups"`
			Skip                   []string
		}
	}
	_ = json.Unmarshal(body, &req) // code reports a malformed request
	l := newList()
	l.DryRun = req.DryRun
	l.add(resource, code, "force=%t", req.Force || req.DeleteMirrors || req.IgnoreLateWrites)
	if req.Cancel {
		l.add(resource, code, "cancel")
	}
	for _, address := range req.Source.Bootstrap {
		l.add(resource, code, "source %q", names(address))
	}
	s := req.Settings
	for _, item := range []struct{ name, value string }{
		{"back", names(req.Back.Bootstrap...)}, {"topics", s.Topics}, {"exclude-topics", s.ExcludeTopics}, {"groups", s.Groups},
		{"exclude-groups", s.ExcludeGroups}, {"rename", s.Rename}, {"skip", names(s.Skip...)},
		{"mode", req.Mode}, {"changed", names(req.Changed...)},
	} {
		if item.value != "" {
			l.add(resource, code, "%s %q", item.name, names(item.value))
		}
	}
	for _, u := range req.Users {
		l.add(resource, code, "user %q %v", names(u.Name), security.ScramMechanism(u.Mechanism))
	}
	return l
}
