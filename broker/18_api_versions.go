package broker

// ApiVersions (key 18): returns the supported API versions, from the table in apis.go
//
// Versions: 0-5.
//
// Behaviour:
//   - An unsupported version gets UNSUPPORTED_VERSION in the format of version 0, listing only the range of ApiVersions
//     itself, so that the client can retry (KIP-511). The connection stays open.
//   - From version 3 on, the client's software name and version are validated, and the response includes the supported
//     and the finalized features (KIP-584). Version 3 omits supported features whose minimum level is 0, because older
//     Java clients reject them.
//   - From version 5 on (KIP-1242), a client may send the cluster and node ids that it expects. On a mismatch, for
//     example after an address has been reused, it gets REBOOTSTRAP_REQUIRED and no API keys.

import (
	"maps"
	"regexp"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

const keyAPIVersions = 18

// unknownNode is the node id that a client sends while it knows only a bootstrap address.
const unknownNode = -1

// softwareNames matches the client software names and versions that KIP-511 allows.
var softwareNames = regexp.MustCompile(`^[a-zA-Z0-9](?:[a-zA-Z0-9\-.]*[a-zA-Z0-9])?$`)

func handleAPIVersions(s *Server, r *request) {
	req := r.req.(*kmsg.ApiVersionsRequest)
	resp := kmsg.NewPtrApiVersionsResponse()
	if req.Version >= 3 {
		if !softwareNames.MatchString(req.ClientSoftwareName) || !softwareNames.MatchString(req.ClientSoftwareVersion) {
			resp.ErrorCode = kafkaproto.ErrInvalidRequest.Num
			r.reply(resp)
			return
		}
		if err := s.checkDestination(req, r.conn); err != nil && !r.conn.sasl.required {
			resp.ErrorCode = kafkaproto.Code(err)
			r.reply(resp)
			return
		}
		r.conn.software = truncateName(req.ClientSoftwareName)
		r.conn.softwareVersion = truncateName(req.ClientSoftwareVersion)
	}
	for _, a := range s.table {
		if a != nil {
			resp.ApiKeys = append(resp.ApiKeys, versionRange(a))
		}
	}
	if req.Version >= 3 {
		s.addFeatures(resp, req.Version)
	}
	if r.source != nil && !isFromNode(r) { // a node has named itself only now
		r.conn.forwarding.LimitVersions(r.source, resp)
	}
	r.reply(resp)
}

// checkDestination compares the cluster and node ids that a client expects with those that Metadata would report to it.
func (s *Server) checkDestination(req *kmsg.ApiVersionsRequest, c *conn) error {
	switch {
	case req.Version < 5 || req.ClusterID == nil && req.NodeID == unknownNode:
		return nil
	case req.ClusterID == nil || req.NodeID == unknownNode:
		return kafkaproto.ErrInvalidRequest
	case isLinkedWith(s.quorum.Image(), *req.ClusterID):
		return nil
	case *req.ClusterID != s.node.clusterID() || !c.isOwnID(req.NodeID):
		return kafkaproto.ErrRebootstrapRequired
	}
	return nil
}

func versionRange(a *api) kmsg.ApiVersionsResponseApiKey {
	k := kmsg.NewApiVersionsResponseApiKey()
	k.ApiKey, k.MinVersion, k.MaxVersion = a.key, a.minVersion, a.maxVersion
	return k
}

// replyUnsupportedAPIVersions sends the response that KIP-511 defines for an unsupported version.
func replyUnsupportedAPIVersions(r *request) {
	resp := kmsg.NewPtrApiVersionsResponse()
	resp.ErrorCode = kafkaproto.ErrUnsupportedVersion.Num
	resp.ApiKeys = append(resp.ApiKeys, versionRange(r.api))
	r.replyAs(0, resp)
}

// addFeatures adds this broker's supported feature ranges and the cluster's finalized levels (KIP-584).
func (s *Server) addFeatures(resp *kmsg.ApiVersionsResponse, version int16) {
	for _, f := range controller.SupportedFeatures() {
		if f.Min > 0 || version >= 4 {
			supported := kmsg.NewApiVersionsResponseSupportedFeature()
			supported.Name, supported.MinVersion, supported.MaxVersion = f.Name, f.Min, f.Max
			resp.SupportedFeatures = append(resp.SupportedFeatures, supported)
		}
	}
	image := s.quorum.Image()
	finalized := image.Features()
	resp.FinalizedFeaturesEpoch = image.FeaturesEpoch()
	for _, name := range slices.Sorted(maps.Keys(finalized)) {
		if finalized[name] == 0 {
			continue // a feature at level 0 is not finalized
		}
		f := kmsg.NewApiVersionsResponseFinalizedFeature()
		f.Name, f.MaxVersionLevel, f.MinVersionLevel = name, finalized[name], finalized[name]
		resp.FinalizedFeatures = append(resp.FinalizedFeatures, f)
	}
}
