package rest

import (
	"slices"

	"github.com/streambus/streambus/iceberg/internal/spec"
)

func requirements(base *spec.Metadata) []object {
	list := []object{
		{"type": "assert-table-uuid", "uuid": base.UUID},
		{"type": "assert-current-schema-id", "current-schema-id": base.CurrentSchemaID},
		{"type": "assert-last-assigned-field-id", "last-assigned-field-id": base.LastColumnID},
		{"type": "assert-default-spec-id", "default-spec-id": base.DefaultSpecID},
		{"type": "assert-last-assigned-partition-id", "last-assigned-partition-id": base.LastPartitionID},
	}
	if base.Current() == nil {
		list = append(list, object{"type": "assert-ref-snapshot-id", "ref": spec.MainBranch, "snapshot-id": nil})
	}
	for name, ref := range base.Refs {
		list = append(list, object{"type": "assert-ref-snapshot-id", "ref": name, "snapshot-id": ref.SnapshotID})
	}
	return list
}

func updates(base, next *spec.Metadata) []any {
	return slices.Concat(layoutUpdates(base, next), snapshotUpdates(base, next), propertyUpdates(base.Properties, next.Properties))
}

// layoutUpdates names ids explicitly instead of -1, "the last added": the manifests already contain them.
func layoutUpdates(base, next *spec.Metadata) (list []any) {
	for _, schema := range next.Schemas[len(base.Schemas):] {
		list = append(list, object{"action": "add-schema", "schema": schema, "last-column-id": next.LastColumnID})
	}
	if next.CurrentSchemaID != base.CurrentSchemaID {
		list = append(list, object{"action": "set-current-schema", "schema-id": next.CurrentSchemaID})
	}
	for _, partitioning := range next.Specs[len(base.Specs):] {
		list = append(list, object{"action": "add-spec", "spec": partitioning})
	}
	if next.DefaultSpecID != base.DefaultSpecID {
		list = append(list, object{"action": "set-default-spec", "spec-id": next.DefaultSpecID})
	}
	return list
}

func snapshotUpdates(base, next *spec.Metadata) (list []any) {
	if ref := next.Refs[spec.MainBranch]; ref != base.Refs[spec.MainBranch] {
		setRef := struct {
			Action string `json:"action"`
			Name   string `json:"ref-name"`
			spec.Ref
		}{"set-snapshot-ref", spec.MainBranch, ref}
		list = append(list, object{"action": "add-snapshot", "snapshot": next.Current()}, setRef)
	}
	kept := make(map[int64]bool, len(next.Snapshots))
	for _, s := range next.Snapshots {
		kept[s.ID] = true
	}
	for _, s := range base.Snapshots {
		if !kept[s.ID] {
			// Older releases of the Java library accept only one id per update.
			list = append(list, object{"action": "remove-snapshots", "snapshot-ids": []int64{s.ID}})
		}
	}
	return list
}

func propertyUpdates(base, next map[string]string) (list []any) {
	changed := map[string]string{}
	for name, value := range next {
		if base[name] != value {
			changed[name] = value
		}
	}
	if len(changed) > 0 {
		list = append(list, object{"action": "set-properties", "updates": changed})
	}
	var removed []string
	for name := range base {
		if _, ok := next[name]; !ok {
			removed = append(removed, name)
		}
	}
	if len(removed) > 0 {
		list = append(list, object{"action": "remove-properties", "removals": removed})
	}
	return list
}
