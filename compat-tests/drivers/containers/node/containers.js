// Starts the image with JavaScript's module: ../README.md.
const { KafkaContainer } = require("@testcontainers/kafka");

async function main() {
  const [image, ...modes] = process.argv.slice(2);
  const started = [];
  for (const mode of modes) {
    const kafka = new KafkaContainer(image);
    if (mode === "kraft") kafka.withKraft();
    const container = await kafka.start();
    started.push(container);
    console.log(mode, container.getId(), `${container.getHost()}:${container.getMappedPort(9093)}`);
  }
  process.stdin.resume();
  await new Promise((done) => process.stdin.once("end", done));
  for (const container of started) await container.stop();
}

main().then(
  () => process.exit(0),
  (error) => {
    console.error(error);
    process.exit(1);
  },
);
