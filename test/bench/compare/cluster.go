package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// threeNodes, as the suffix of a subject's name, selects a cluster of three such brokers, each also a controller.
const threeNodes = "-x3"

// startCluster starts a node below each of the directories, and returns the first node, which owns the others.
func (subject subject) startCluster(ctx context.Context, s settings, dirs ...string) (*running, error) {
	places, err := clusterPlaces(dirs...)
	if err != nil {
		return nil, err
	}
	nodes := make([]*running, len(places))
	errs := make([]error, len(places))
	var starting sync.WaitGroup
	for i, p := range places {
		starting.Go(func() { nodes[i], errs[i] = subject.startAt(ctx, s, p) }) // each waits for the quorum
	}
	starting.Wait()
	err = errors.Join(errs...)
	if nodes = slices.DeleteFunc(nodes, func(n *running) bool { return n == nil }); len(nodes) == 0 {
		return nil, err
	}
	first := nodes[0]
	first.peers = nodes[1:]
	if err == nil {
		err = first.awaitPeers(ctx)
	}
	if err != nil {
		return nil, errors.Join(err, first.stop(true))
	}
	return first, nil
}

// clusterPlaces returns a place below each of the directories.
func clusterPlaces(parents ...string) (places []place, err error) {
	var voters []string
	for i, parent := range parents {
		p, err := newPlace(parent)
		if err != nil {
			for _, p := range places {
				err = errors.Join(err, os.RemoveAll(p.dir))
			}
			return nil, err
		}
		p.nodeID = i + 1
		places = append(places, p)
		voters = append(voters, fmt.Sprintf("%d@%s", p.nodeID, p.address(1)))
	}
	for i := range places {
		places[i].voters = strings.Join(voters, ",")
	}
	return places, nil
}

func (r *running) awaitPeers(ctx context.Context) error {
	client, err := r.place.client(kgo.MetadataMinAge(10 * time.Millisecond))
	if err != nil {
		return err
	}
	defer client.Close()
	return until(ctx, func() (bool, error) {
		brokers, err := kadm.NewClient(client).ListBrokers(ctx)
		return err == nil && len(brokers) > len(r.peers), nil // a node that is still starting fails requests
	})
}

// nodes are the broker and its peers.
func (r *running) nodes() []*running { return append([]*running{r}, r.peers...) }

func (r *running) pids() (pids []int) {
	for _, n := range r.nodes() {
		pids = append(pids, n.PID())
	}
	return pids
}

// endUnusedClusters stops the clusters that a row does not need. Even idle, they would take memory and CPU from it.
func (u *suite) endUnusedClusters(r row) (err error) {
	for side, b := range u.pool {
		if len(b.peers) > 0 && !slices.Contains(r.sides[:], side) {
			err = errors.Join(err, u.end(side, false))
		}
	}
	return err
}
