package doctor

import (
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	// probeGroup need not exist: every group ID maps to a coordinator.
	probeGroup = "streambus-doctor"
)

// probeServices sends only requests without side effects. It skips FindCoordinator unless the offsets topic exists, because the request
// would create it.
func (c *conn) probeServices(a *Answer) {
	if version, ok := a.Versions.best(keyFindCoordinator, kmsg.NewPtrFindCoordinatorRequest().MaxVersion()); ok && a.View.Offsets {
		c.findCoordinator(a, version)
	}
	c.describeDefaults(a)
	a.health = c.requestHealth(a)
	c.describeQuorum(a)
}

func (c *conn) findCoordinator(a *Answer, version int16) {
	req, resp := kmsg.NewPtrFindCoordinatorRequest(), kmsg.NewPtrFindCoordinatorResponse()
	req.Version, req.CoordinatorKey, req.CoordinatorKeys = version, probeGroup, []string{probeGroup}
	if err := c.request(req, resp); err != nil {
		return
	}
	found := &Coordinator{resp.ErrorCode, Member{ID: resp.NodeID, Host: resp.Host, Port: resp.Port}}
	if len(resp.Coordinators) > 0 {
		one := resp.Coordinators[0]
		found = &Coordinator{one.ErrorCode, Member{ID: one.NodeID, Host: one.Host, Port: one.Port}}
	}
	a.Services.Coordinator = found
}

// describeDefaults requests the cluster-wide default broker configuration, which any broker can serve.
func (c *conn) describeDefaults(a *Answer) {
	req, resp := kmsg.NewPtrDescribeConfigsRequest(), kmsg.NewPtrDescribeConfigsResponse()
	version, ok := a.Versions.best(keyDescribeConfigs, req.MaxVersion())
	if !ok {
		return
	}
	r := kmsg.NewDescribeConfigsRequestResource()
	r.ResourceType = kmsg.ConfigResourceTypeBroker
	req.Version, req.Resources = version, append(req.Resources, r)
	if err := c.request(req, resp); err == nil && len(resp.Resources) == 1 {
		a.Services.Configs = &resp.Resources[0].ErrorCode
	}
}
