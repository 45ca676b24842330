/* Restricts the static programs to /etc/hosts, DNS and /etc/passwd. The C library has the code for these built in.
 *
 * For any other source in /etc/nsswitch.conf, such as `myhostname` or `resolve`, it loads a module of the host, and
 * with it the host's C library. If that has another version, the program crashes at its first lookup. */
#include <nss.h>

__attribute__((constructor)) static void use_built_in_lookups(void) {
    __nss_configure_lookup("hosts", "files dns");
    __nss_configure_lookup("passwd", "files");
}
