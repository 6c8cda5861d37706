"""Spark with Iceberg's Java library, as a second reader and as another writer."""

import os

from tests.tables.lake import KEY, REGION, SECRET


def session(lake):
    from pyspark.sql import SparkSession

    os.environ["SPARK_LOCAL_IP"] = "127.0.0.1"
    catalog = {"type": "rest", "uri": lake.url, "cache-enabled": "false", "rest-metrics-reporting-enabled": "false",
               "io-impl": "org.apache.iceberg.aws.s3.S3FileIO", "client.region": REGION, "s3.endpoint": lake.store,
               "s3.path-style-access": "true", "s3.access-key-id": KEY, "s3.secret-access-key": SECRET}
    settings = {"driver.extraClassPath": f"{os.environ['ICEBERG_JARS']}/*", "driver.host": "127.0.0.1", "log.level": "ERROR",
                "driver.extraJavaOptions": "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC", "ui.enabled": "false", "ui.showConsoleProgress": "false",
                "sql.extensions": "org.apache.iceberg.spark.extensions.IcebergSparkSessionExtensions", "sql.shuffle.partitions": "1",
                "sql.warehouse.dir": str(lake.folder / "spark"), "sql.defaultCatalog": "lake", "sql.catalog.lake": "org.apache.iceberg.spark.SparkCatalog",
                **{f"sql.catalog.lake.{key}": value for key, value in catalog.items()}}
    return SparkSession.builder.master("local[1]").config(map={f"spark.{key}": value for key, value in settings.items()}).getOrCreate()


def test_spark_changes_the_table(scene):
    """The export merges its manifests in every round, and Spark's delete files must still apply."""
    def run(statement):
        scene.sql(statement)
        scene.step()
        scene.check_with_spark()

    scene.step()
    run("ALTER TABLE {} SET TBLPROPERTIES ('write.delete.mode' = 'merge-on-read', 'commit.manifest.min-count-to-merge' = '2', "
        "'commit.manifest-merge.enabled' = 'false')")
    scene.forget([1])
    run("DELETE FROM {} WHERE value.id = 1")
    earlier = scene.table().current_snapshot()
    assert earlier.summary["total-position-deletes"] == "1"
    run("CALL system.rewrite_data_files(table => '{}', options => map('rewrite-all', 'true'))")
    run(f"CALL system.rollback_to_snapshot('{{}}', {earlier.snapshot_id})")
    run("CALL system.expire_snapshots('{}', TIMESTAMP '2999-01-01 00:00:00')")
