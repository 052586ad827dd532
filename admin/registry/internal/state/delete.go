package state

import (
	"cmp"
	"fmt"
	"slices"
)

func (v *Version) softDeleted() *Version {
	deleted := *v
	deleted.Deleted = true
	return &deleted
}

// DeleteVersion soft-deletes a version, or permanently deletes a soft-deleted one. It returns the version's number.
func (v View) DeleteVersion(s Subject, number int32, permanent bool) (int32, []Record, error) {
	if err := cmp.Or(v.Access.Require(Delete, s), v.settings.checkWritable(s)); err != nil {
		return 0, nil, err
	}
	filter := IncludeDeleted
	if number == Latest && !permanent {
		filter = Live
	}
	version, err := v.index.find(s, number, filter)
	switch {
	case err != nil:
		return 0, nil, err
	case permanent && !version.Deleted:
		return 0, nil, VersionNotSoftDeleted.With("Subject '%s' Version %d was not deleted first before being permanently deleted", s, version.Number)
	case !permanent && version.Deleted:
		return 0, nil, VersionSoftDeleted.With("Subject '%s' Version %d was soft deleted. Set permanent=true to delete permanently", s, version.Number)
	}
	if err := v.checkUnreferenced(version, permanent, ""); err != nil {
		return 0, nil, err
	}
	if permanent {
		return version.Number, v.purge(s, []*Version{version}), nil
	}
	return version.Number, []Record{version.softDeleted().record()}, nil
}

// DeleteSubject is DeleteVersion for all versions.
func (v View) DeleteSubject(s Subject, permanent bool) ([]int32, []Record, error) {
	if err := cmp.Or(v.Access.Require(Delete, s), v.settings.checkWritable(s)); err != nil {
		return nil, nil, err
	}
	versions := slices.Collect(v.index.versions(s))
	switch live := v.index.latest(s, Live) != nil; {
	case len(versions) == 0:
		return nil, nil, subjectNotFound(s)
	case permanent && live:
		return nil, nil, SubjectNotSoftDeleted.With("Subject '%s' was not deleted first before being permanently deleted", s)
	case !permanent && !live:
		return nil, nil, SubjectSoftDeleted.With("Subject '%s' was soft deleted. Set permanent=true to delete permanently", s)
	}
	var numbers []int32
	for _, version := range versions {
		if version.Deleted != permanent {
			continue
		}
		if err := v.checkUnreferenced(version, permanent, s); err != nil {
			return nil, nil, err
		}
		numbers = append(numbers, version.Number)
	}
	if permanent {
		return numbers, v.purge(s, versions), nil
	}
	// Compaction keeps only the subject's last such record, so it must also cover the versions that earlier ones deleted.
	value := deleteSubjectValue{Subject: s, Version: versions[len(versions)-1].Number}
	return numbers, []Record{{encode(recordKey{Type: deleteSubjectKey, Subject: s}), encode(value)}}, nil
}

// checkUnreferenced ignores referrers in the subject alsoDeleted. Soft-deleted referrers are still served by id, so they block a permanent delete.
func (v View) checkUnreferenced(to *Version, permanent bool, alsoDeleted Subject) error {
	for from := range v.index.referrers(to) {
		if from.Subject == alsoDeleted || from.Deleted && !permanent {
			continue
		}
		referrer := "another schema"
		if v.Access.Allows(Describe, from.Subject) {
			referrer = fmt.Sprint("schema ", from.ID)
		}
		return Referenced.With("One or more references exist to the schema: %s refers to version %d of subject '%s'.", referrer, to.Number, to.Subject)
	}
	return nil
}

// purge returns the records that remove versions of a subject. Its settings and the record of its soft deletion go with the last version.
func (m *Image) purge(s Subject, versions []*Version) []Record {
	records := []Record{m.highestIDRecord(s.Context())}
	for _, v := range versions {
		records = append(records, tombstones(v.key(), v.foreignKeys)...)
	}
	if len(versions) < len(slices.Collect(m.index.versions(s))) {
		return records
	}
	if !m.cleared {
		records = append(records, tombstones(recordKey{Type: deleteSubjectKey, Subject: s}, nil)...)
	}
	return slices.Concat(records, m.settings.tombstones(configKey, s), m.settings.tombstones(modeKey, s))
}

// DeleteContext removes an empty context from the list. Its ids stay reserved.
func (v View) DeleteContext(c Context) ([]Record, error) {
	scope := c.Qualify("")
	if err := cmp.Or(v.Access.Require(AlterConfigs, scope), v.settings.checkWritable(scope)); err != nil {
		return nil, err
	}
	if first(v.index.inScope(scope)) != nil {
		return nil, ContextNotEmpty.With("Context '%s' is not empty: delete its subjects permanently first.", c)
	}
	if foreignKeys, ok := v.contexts.Get(c); ok {
		return tombstones(c.key(), foreignKeys), nil
	}
	return nil, nil
}
