package kafkatools

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/disk/metadatadir"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
)

// newVoter reads the identity of a controller from its configuration and its first log directory.
func newVoter(c *call) (*kmsg.AddRaftVoterRequest, error) {
	if !c.has("command-config") {
		return nil, terse("You must supply the configuration file of the controller you are adding when using add-controller.")
	}
	if p, err := c.readProperties("command-config"); err != nil || p["node.id"] == "" {
		return nil, cmp.Or(err, terse("node.id not found in configuration file. Is this a valid controller configuration file?"))
	}
	cfg, err := loadServerConfig(c.values["command-config"][0])
	if err != nil {
		return nil, err
	}
	if !slices.Contains(cfg.List("process.roles"), "controller") {
		return nil, terse("process.roles did not contain 'controller' in configuration file. Is this a valid controller configuration file?")
	}
	dir, err := metadatadir.Find(env.NewOSFS(), dataDirs(cfg))
	if err != nil {
		return nil, err
	}
	dir = cmp.Or(dir, cfg.String("metadata.log.dir"), cfg.List("log.dirs")[0])
	meta, err := readMeta(dir)
	if err != nil {
		return nil, err
	}
	id, err := metadatadir.VoterID(env.NewOSFS(), dir, meta["directory.id"])
	if errors.Is(err, fs.ErrPermission) { // only the node's user can read raft/, and the controller rejects a wrong ID
		id, err = meta["directory.id"], nil
	}
	if err != nil {
		return nil, err
	}
	req := kmsg.NewPtrAddRaftVoterRequest()
	req.VoterID = int32(cfg.Int("node.id"))
	if req.VoterDirectoryID, err = kafkaproto.ParseTopicID(id); err != nil {
		return nil, terse("No directory id found in %s: start the controller first", dir)
	}
	named, err := config.ControllerListener(cfg)
	if err != nil {
		return nil, err
	}
	l, err := cfg.ClusterListener()
	req.Listeners = []kmsg.AddRaftVoterRequestListener{{
		Name: strings.ToUpper(named.Name), Host: cmp.Or(l.AdvertisedHost, l.Host, "localhost"), Port: uint16(cmp.Or(l.AdvertisedPort, l.Port)),
	}}
	return req, err
}

func addController(a *admin) error {
	req, err := newVoter(a.call)
	if err != nil {
		return err
	}
	verb := "DRY RUN of adding"
	if !a.has("dry-run") {
		verb = "Added"
		req.TimeoutMillis = a.timeoutMillis()
		resp, err := req.RequestWith(a.ctx, a)
		if err != nil {
			return err
		}
		if err := responseError(resp.ErrorCode, resp.ErrorMessage); err != nil {
			return err
		}
	}
	l := req.Listeners[0]
	fmt.Fprintf(a.Out, "%s controller %d with directory id %v and endpoints: %s\n", verb, req.VoterID, kafkaproto.TopicID(req.VoterDirectoryID), endpointText(l.Name, l.Host, l.Port))
	return nil
}

func removeController(a *admin) error {
	_, missing := a.required("controller-id", "i")
	id, invalid := a.number32("controller-id", 0)
	text, err := a.required("controller-directory-id", "d")
	if err := cmp.Or(missing, invalid, err); err != nil {
		return err
	}
	if id < 0 {
		return terse("Invalid negative --controller-id: %d", id)
	}
	directory, err := kafkaproto.ParseTopicID(text)
	if err != nil {
		return terse("Failed to parse --controller-directory-id: %q is not a base64 UUID", text)
	}
	verb := "DRY RUN of removing "
	if !a.has("dry-run") {
		verb = "Removed "
		resp, err := (&kmsg.RemoveRaftVoterRequest{VoterID: id, VoterDirectoryID: directory}).RequestWith(a.ctx, a)
		if err != nil {
			return err
		}
		if err := responseError(resp.ErrorCode, resp.ErrorMessage); err != nil {
			return err
		}
	}
	fmt.Fprintf(a.Out, "%sKRaft controller %d with directory id %v\n", verb, id, directory)
	return nil
}
