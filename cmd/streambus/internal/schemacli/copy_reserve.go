package schemacli

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"

	"github.com/streambus/streambus/internal/schema/client"
)

// Old records may carry the id of a permanently deleted schema, so the destination must not assign it again. The REST API cannot set
// the next id. Importing a placeholder with the source's highest id, and deleting it, has that effect.

// readHighestIDs asks for the highest id that each context has assigned. A registry that ignores fetchMaxId reports zero.
func (s *snapshot) readHighestIDs(ctx context.Context, c *client.Client) error {
	s.highestIDs = map[string]uint32{}
	for _, v := range s.versions {
		prefix := client.ContextPrefix(v.Subject)
		var response struct{ MaxID uint32 }
		if _, asked := s.highestIDs[prefix]; !asked {
			if err := c.Get(ctx, client.Path("schemas", "ids", v.ID)+"?fetchMaxId=true&subject="+url.QueryEscape(v.Subject), &response); err != nil {
				return fmt.Errorf("the highest id: %w", err)
			}
		}
		s.highestIDs[prefix] = max(s.highestIDs[prefix], response.MaxID, v.ID)
	}
	return nil
}

// maxProbedIDs bounds the requests for one context, because some registries start counting at 100,000.
const maxProbedIDs = 1000

// checkNoneHidden tells deleted schemas from those that ACLs hide from lists, by asking for the highest ids that the snapshot lacks.
func (s *snapshot) checkNoneHidden(ctx context.Context, c *client.Client) error {
	for _, prefix := range slices.Sorted(maps.Keys(s.highestIDs)) {
		for id, probed := s.highestIDs[prefix], 0; id > 0 && probed < maxProbedIDs; id-- {
			if s.byID[idKey{prefix, id}] != nil {
				continue
			}
			probed++
			switch _, err := c.ByID(ctx, client.ID{Number: id, Subject: prefix}); {
			case client.Status(err) == http.StatusForbidden:
				return fmt.Errorf("schema %s%d is not readable; copy as a user who may read all subjects: %w", prefix, id, err)
			case err != nil && client.Status(err) != http.StatusNotFound:
				return fmt.Errorf("schema %s%d: %w", prefix, id, err)
			}
		}
	}
	return nil
}

// placeholders returns the schemas that reserve ids, including those that an interrupted copy has left at the destination.
func placeholders(source, destination *snapshot) (list Versions) {
	for _, prefix := range slices.Sorted(maps.Keys(source.highestIDs)) {
		id := source.highestIDs[prefix]
		s := &client.Schema{
			Subject: fmt.Sprintf("%s_reserved-id-%d", prefix, id), Version: 1, ID: id,
			Text: fmt.Sprintf(`{"type":"record","name":"ReservedId%d","fields":[]}`, id),
		}
		if source.byID[idOf(s)] == nil && (id > destination.highestIDs[prefix] || destination.byKey[keyOf(s)] != nil) {
			list = append(list, s)
		}
	}
	return list
}

func deletePlaceholders(ctx context.Context, c *client.Client, list Versions) error {
	for _, s := range list {
		for _, permanent := range []bool{false, true} {
			if _, err := Delete(ctx, c, s.Subject, "", permanent); err != nil {
				return fmt.Errorf("delete the placeholder %s: %w", s.Subject, err)
			}
		}
	}
	return nil
}
