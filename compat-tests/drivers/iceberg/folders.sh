# Where setup.sh installs the Iceberg readers.
source "$(dirname "${BASH_SOURCE[0]}")/../cache.sh"

iceberg_class() { case "$1" in java) echo CatalogDriver ;; spark) echo SparkDriver ;; esac; }

iceberg_folder() {
  case "$1" in
    python) cached iceberg-python "$drivers/iceberg/requirements.txt" ;;
    polars | chdb | engines) cached iceberg-engines "$drivers/iceberg/"{requirements.txt,engines.txt} ;;
    *) cached "iceberg-$1" "$drivers/iceberg/"{"$1.xml",ReaderDriver.java,"$(iceberg_class "$1").java"} ;;
  esac
}
