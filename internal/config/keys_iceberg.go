package config

// icebergKeys are the node properties of Iceberg topics.
var icebergKeys = []Key{
	{Name: "iceberg.catalog.ca.file", Type: String, NoDefault: true, Meaning: Own,
		Doc: "PEM file with the CA certificates of the external catalog. Unset: the system trust store."},
	{Name: "iceberg.catalog.credential", Type: Password, NoDefault: true, Meaning: Own,
		Doc: "OAuth 2 client of the external catalog, as id:secret."},
	{Name: "iceberg.catalog.namespace", Type: String, Default: "default", Valid: notEmpty{}, Meaning: Own,
		Doc: "Namespace of the tables in the external catalog. Dots separate its levels."},
	{Name: "iceberg.catalog.scope", Type: String, Default: "catalog", Meaning: Own,
		Doc: "OAuth 2 scope that iceberg.catalog.credential requests."},
	{Name: "iceberg.catalog.sigv4.credential", Type: Password, NoDefault: true, Meaning: Own,
		Doc: "AWS access key for the external catalog, as id:secret. Unset: the credential sources of s3:// stores."},
	{Name: "iceberg.catalog.sigv4.region", Type: String, NoDefault: true, Meaning: Own,
		Doc: "AWS region of the external catalog. Required with iceberg.catalog.sigv4.service."},
	{Name: "iceberg.catalog.sigv4.service", Type: String, NoDefault: true, Meaning: Own,
		Doc: "Sign requests to the external catalog with AWS Signature Version 4 for this service, such as glue. Unset: no signature."},
	{Name: "iceberg.catalog.token", Type: Password, NoDefault: true, Meaning: Own,
		Doc: "Bearer token for the external catalog, instead of iceberg.catalog.credential."},
	{Name: "iceberg.catalog.token.url", Type: String, NoDefault: true, Meaning: Own,
		Doc: "OAuth 2 token endpoint. Unset: that of the external catalog."},
	{Name: "iceberg.catalog.url", Type: String, NoDefault: true, Meaning: Own,
		Doc: "External Iceberg REST catalog that receives the commits. Unset: the built-in catalog."},
	{Name: "iceberg.catalog.warehouse", Type: String, NoDefault: true, Meaning: Own,
		Doc: "Warehouse name that the external catalog expects."},
	{Name: "iceberg.commit.interval.ms", Type: Long, Default: "60000", Valid: icebergIntervals, Meaning: Own,
		Doc: "How often new records are committed to a topic's table. Topics can override it."},
	{Name: "iceberg.delete.delay.ms", Type: Long, Default: "3600000", Valid: atLeast(1000), Meaning: Own,
		Doc: "How long a file stays in the warehouse after its table has stopped using it. Must exceed the longest query."},
	{Name: "iceberg.token.lifetime.ms", Type: Long, Default: "900000", Valid: between{1000, 12 * 60 * 60 * 1000}, Meaning: Own,
		Doc: "Lifetime of the bearer tokens that the built-in catalog issues for a password."},
	{Name: "iceberg.warehouse.url", Type: String, NoDefault: true, Valid: notEmpty{}, Meaning: Own,
		Doc: "Object store of the Iceberg tables: an s3://, gs://, azblob:// or file:// URL that all brokers share. Unset: no Iceberg topics."},
}

var icebergIntervals = between{100, 24 * 60 * 60 * 1000}
