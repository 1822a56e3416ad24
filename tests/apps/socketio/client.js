// client.js HOST ADDRESS CERTIFICATE: sends each input line over one Socket.IO connection, and prints the outcome as a line of JSON.
const { readFileSync } = require("node:fs");
const { Agent } = require("node:https");
const { createInterface } = require("node:readline");
const { io } = require("socket.io-client");

const [host, address, certificate] = process.argv.slice(2);
const lookup = (_name, options, done) => (options.all ? done(null, [{ address, family: 4 }]) : done(null, address, 4));
// Long polling would need sticky sessions. `retries` sends a message again if its connection closed before the acknowledgement.
const socket = io(`https://${host}`, {
  transports: ["websocket"],
  retries: 2,
  ackTimeout: 10000,
  agent: new Agent({ lookup, ca: readFileSync(certificate) }),
});

// A connection may be closed with its task, but it must not hang, and the next one must succeed.
const errors = [];
socket.on("connect_error", (error) => errors.push(`could not connect: ${error.description?.message ?? error.message}`));
socket.on("disconnect", (reason) => reason === "ping timeout" && errors.push(reason));

createInterface({ input: process.stdin })
  .on("line", (text) =>
    socket.emit("message", text, (error, answer) => {
      if (error) errors.push(error.message);
      console.log(JSON.stringify({ answer, errors: errors.splice(0) }));
    }),
  )
  .on("close", () => process.exit());
