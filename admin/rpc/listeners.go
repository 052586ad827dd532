package rpc

import (
	"cmp"
	"context"
	"net"
	"slices"
	"strconv"
	"time"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/operations/doctor"
)

// listenerCheckTimeout limits each step of connecting to a listener. Within a cluster, a step takes milliseconds.
const listenerCheckTimeout = 2 * time.Second

// CheckListeners implements v1.ClusterServiceHandler. It connects over the network like a client, because the API's own connections bypass
// the advertised addresses.
func (c clusterService) CheckListeners(ctx context.Context, _ *v1.CheckListenersRequest) (*v1.CheckListenersResponse, error) {
	if err := authorizeOnCluster(ctx, "DESCRIBE", "broker addresses"); err != nil {
		return nil, err
	}
	cluster, listeners := c.s.o.Listeners()
	slices.SortStableFunc(listeners, func(a, b doctor.Listener) int { return cmp.Compare(a.Broker, b.Broker) })
	checked, err := doctor.CheckListeners(ctx, doctor.Options{Timeout: listenerCheckTimeout, Dial: c.s.o.DialListener}, cluster, listeners)
	if err != nil {
		return nil, err
	}
	resp := &v1.CheckListenersResponse{Node: c.s.o.NodeID}
	for _, l := range checked {
		one := &v1.CheckedListener{
			Broker: l.Broker, Name: l.Name, Protocol: l.Protocol, Address: net.JoinHostPort(l.Host, strconv.Itoa(int(l.Port))), ResolvesTo: l.Addresses,
		}
		for _, f := range l.Findings {
			one.Findings = append(one.Findings, &v1.Finding{Severity: string(f.Severity), What: f.What, Why: unlessEmpty(f.Why), Do: unlessEmpty(f.Do)})
		}
		resp.Listeners = append(resp.Listeners, one)
	}
	return resp, nil
}

func unlessEmpty(s string) *string {
	if s == "" {
		return nil
	}
	return &s
}
