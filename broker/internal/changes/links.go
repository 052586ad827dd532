package changes

import (
	"encoding/json"

	"github.com/streambus/streambus/security"
)

// DescribeLink describes a request about a cluster link. body is a cli.LinkRequest, of which only fields without secrets are decoded.
func DescribeLink(resource string, body []byte, code int16) *List {
	var req struct {
		DryRun bool `json:"dry_run"`
		Force  bool
		Source struct{ Bootstrap []string }
		Users  []struct {
			Name      string
			Mechanism int8
		}
	}
	_ = json.Unmarshal(body, &req) // code reports a malformed request
	l := newList()
	l.DryRun = req.DryRun
	l.add(resource, code, "force=%t", req.Force)
	for _, address := range req.Source.Bootstrap {
		l.add(resource, code, "source %q", names(address))
	}
	for _, u := range req.Users {
		l.add(resource, code, "user %q %v", names(u.Name), security.ScramMechanism(u.Mechanism))
	}
	return l
}
