/* announce:      listens on this host's name, and sends that name to each client.
 * announce HOST: prints what HOST sends. */
#include <netdb.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

int main(int argc, char **argv) {
  char name[256] = "", received[256] = "";
  struct addrinfo hints = {.ai_socktype = SOCK_STREAM}, *found;
  gethostname(name, sizeof name - 1);
  int error = getaddrinfo(argc > 1 ? argv[1] : name, "7000", &hints, &found);
  if (error) {
    puts(gai_strerror(error));
    return 1;
  }
  int fd = socket(found->ai_family, SOCK_STREAM, 0);
  if (argc > 1) {
    if (connect(fd, found->ai_addr, found->ai_addrlen)) return 1;
    return read(fd, received, sizeof received - 1) < 0 || puts(received) < 0;
  }
  if (bind(fd, found->ai_addr, found->ai_addrlen) || listen(fd, 16)) return 1;
  for (;;) {
    int client = accept(fd, NULL, NULL);
    send(client, name, strlen(name), MSG_NOSIGNAL);
    close(client);
  }
}
