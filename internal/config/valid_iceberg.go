package config

import "github.com/streambus/streambus/internal/config/icebergconfig"

// partitionTerms allows the values of iceberg.partition.by.
type partitionTerms struct{}

func (partitionTerms) Check(p any) string {
	if _, err := icebergconfig.ParsePartitionBy(p.(string)); err != nil {
		return err.Error()
	}
	return ""
}

func (partitionTerms) String() string {
	return "none, or a list of hour, day, month, year, hour(COLUMN) to year(COLUMN), identity(COLUMN), bucket(N, COLUMN), truncate(N, COLUMN)"
}

// icebergTableName allows the values of iceberg.table.name.
type icebergTableName struct{}

func (v icebergTableName) Check(p any) string {
	if text := p.(string); text != "" && !icebergconfig.ValidTable(text) {
		return "expected " + v.String()
	}
	return ""
}

func (icebergTableName) String() string {
	return "up to 249 ASCII letters, digits, underscores and hyphens"
}

// icebergNamespace allows the values of iceberg.table.namespace.
type icebergNamespace struct{}

func (v icebergNamespace) Check(p any) string {
	if text := p.(string); text != "" && !icebergconfig.ValidNamespace(text) {
		return "expected " + v.String()
	}
	return ""
}

func (icebergNamespace) String() string {
	return "up to 249 ASCII letters, digits, underscores and hyphens, with dots between levels"
}
