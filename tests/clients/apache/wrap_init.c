/* Linked into the C client's tests in place of zookeeper_init. If CLIENT_FEATURE is "tls" or "sasl", their clients use
 * that, and leave the file `wrapped` as evidence. The library has no function that starts a client with both. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <zookeeper.h>

zhandle_t *__real_zookeeper_init(const char *, watcher_fn, int, const clientid_t *, void *, int);

zhandle_t *__wrap_zookeeper_init(const char *host, watcher_fn watcher, int timeout, const clientid_t *id, void *context,
                                 int flags)
{
    const char *feature = getenv("CLIENT_FEATURE");
    if (feature == NULL) {
        return __real_zookeeper_init(host, watcher, timeout, id, context, flags);
    }
    fclose(fopen("wrapped", "w"));
    if (strcmp(feature, "tls") == 0) {
        const char *files =
            "/tmp/kept-certs/server.crt,/tmp/kept-certs/client.crt,/tmp/kept-certs/clientkey.pem,password";
        return zookeeper_init_ssl(host, files, watcher, timeout, id, context, flags);
    }
    zoo_sasl_params_t login = {.service = "zookeeper", .host = "zk-sasl-md5", .mechlist = "DIGEST-MD5"};
    login.callbacks = zoo_sasl_make_basic_callbacks("jaasuser", NULL, getenv("CLIENT_PASSWORD_FILE"));
    sasl_client_init(NULL);
    return zookeeper_init_sasl(host, watcher, timeout, id, context, flags, NULL, &login);
}
