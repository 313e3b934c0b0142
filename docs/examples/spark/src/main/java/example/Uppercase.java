package example;

import org.apache.spark.sql.SparkSession;

/** Copies orders in upper case, at least once. A restart continues from the checkpoint directory. */
public class Uppercase {
  public static void main(String[] args) throws Exception {
    SparkSession spark = SparkSession.builder()
        .master("local[2]")
        .config("spark.ui.enabled", false)
        .getOrCreate();
    spark.readStream()
        .format("kafka")
        .option("kafka.bootstrap.servers", args[0])
        .option("kafka.isolation.level", "read_committed")
        .option("subscribe", "orders")
        .option("startingOffsets", "earliest")
        .load()
        .selectExpr("key", "upper(cast(value as string)) as value")
        .writeStream()
        .format("kafka")
        .option("kafka.bootstrap.servers", args[0])
        .option("topic", "orders-spark")
        .option("checkpointLocation", "target/checkpoint")
        .start()
        .awaitTermination();
  }
}
