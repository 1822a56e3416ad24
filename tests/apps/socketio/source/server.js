// A chat server. It has no signal handler, so SIGTERM ends it at once.
const { createServer } = require("node:http");
const { Server } = require("socket.io");

const release = "release 1";

const server = createServer((request, response) => {
  request.resume();
  setTimeout(() => response.end(release), request.url === "/export" ? 2000 : 0);
});

new Server(server).on("connection", (socket) => {
  socket.on("message", (text, acknowledge) => {
    socket.broadcast.emit("message", text);
    acknowledge(`${release}: ${text}`);
  });
});

server.listen(3000);
