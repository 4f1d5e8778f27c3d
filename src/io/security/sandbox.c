/* Restricts the process with no_new_privs and seccomp (sandbox.h).
 *
 * The filter is a deny list, not an allow list. libuv, OpenSSL and the C library choose their system calls by version
 * and architecture, so a call missing from an allow list could break a node years later. Denied calls fail with EPERM.
 * If the filter cannot be installed, as is common in containers, the node runs without it. */
#include "io/security/sandbox.h"

#include "utils/assert.h"

#include <errno.h>
#include <linux/audit.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <unistd.h>

#if defined __x86_64__ && defined __LP64__
#define NATIVE_ARCH AUDIT_ARCH_X86_64
#elif defined __aarch64__ && defined __LP64__ && __BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__
#define NATIVE_ARCH AUDIT_ARCH_AARCH64
#elif defined __riscv && __riscv_xlen == 64
#define NATIVE_ARCH AUDIT_ARCH_RISCV64
#elif defined __s390x__
#define NATIVE_ARCH AUDIT_ARCH_S390X
#elif defined __powerpc64__ && __BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__
#define NATIVE_ARCH AUDIT_ARCH_PPC64LE
#endif

/* Sanitizer builds have no filter, because the leak checker uses ptrace and reports are symbolized by running another
 * program. */
#if defined __has_feature
#if __has_feature(address_sanitizer) || __has_feature(thread_sanitizer) || __has_feature(memory_sanitizer)
#define SANITIZED 1
#endif
#elif defined __SANITIZE_ADDRESS__ || defined __SANITIZE_THREAD__
#define SANITIZED 1
#endif

void sandbox_disable_core_dumps(void)
{
    struct rlimit l;
    /* A limit of 0 stops only core files: the kernel still pipes the dump to a program named in core_pattern. A limit
     * of exactly 1 stops both. */
    if (getrlimit(RLIMIT_CORE, &l) == 0) {
        l.rlim_cur = 1;
        if (setrlimit(RLIMIT_CORE, &l) == 0) {
            return;
        }
    }
    /* The limit could not be set to 1, because the hard limit is 0. Marking the process as not dumpable works too, but
     * is only the fallback because it also hides most of /proc/PID from the user who runs the node. */
    prctl(PR_SET_DUMPABLE, 0, 0, 0, 0);
}

bool sandbox_no_new_privileges(void)
{
    return prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0;
}

#if defined NATIVE_ARCH && !defined SANITIZED

/* These calls are made thousands of times a second. The filter tests them first, because older kernels run it for every
 * call. */
static const uint32_t HOT_SYSCALLS[] = {__NR_epoll_pwait, __NR_read,     __NR_write,   __NR_writev, __NR_futex,
                                        __NR_fdatasync,   __NR_pwrite64, __NR_pwritev, __NR_sendto, __NR_recvfrom};

static const uint32_t DENIED_SYSCALLS[] = {
    /* Running programs, and accessing other processes */
    __NR_execve,
    __NR_execveat,
    __NR_ptrace,
    __NR_process_vm_readv,
    __NR_process_vm_writev,
    __NR_kcmp,
    438 /* pidfd_getfd; numbers from 424 on are the same on all architectures */,
    /* Mounts, namespaces and file system administration */
    __NR_mount,
    __NR_umount2,
    __NR_pivot_root,
    __NR_chroot,
    __NR_unshare,
    __NR_setns,
    428 /* open_tree */,
    429 /* move_mount */,
    430 /* fsopen */,
    431 /* fsconfig */,
    432 /* fsmount */,
    433 /* fspick */,
    442 /* mount_setattr */,
    __NR_mknodat,
    __NR_open_by_handle_at,
    __NR_fanotify_init,
    __NR_quotactl,
    __NR_acct,
    /* The kernel's programs, modules, keys, counters and log */
    __NR_bpf,
    __NR_perf_event_open,
    __NR_userfaultfd,
    __NR_init_module,
    __NR_finit_module,
    __NR_delete_module,
    __NR_kexec_load,
    __NR_add_key,
    __NR_request_key,
    __NR_keyctl,
    __NR_syslog,
    __NR_personality,
    /* Administration of the machine */
    __NR_reboot,
    __NR_swapon,
    __NR_swapoff,
    __NR_settimeofday,
    __NR_clock_settime,
    __NR_adjtimex,
    __NR_clock_adjtime,
    __NR_sethostname,
    __NR_setdomainname,
    __NR_vhangup,
};
enum {
    N_HOT_SYSCALLS = sizeof HOT_SYSCALLS / sizeof *HOT_SYSCALLS,
    N_DENIED_SYSCALLS = sizeof DENIED_SYSCALLS / sizeof *DENIED_SYSCALLS,
    FILTER_MAX = 8 + 2 * (N_HOT_SYSCALLS + N_DENIED_SYSCALLS)
};

struct program {
    struct sock_filter instructions[FILTER_MAX];
    unsigned short n;
};

static void add_instruction(struct program *p, struct sock_filter s)
{
    syn_assert(p->n < FILTER_MAX);
    p->instructions[p->n++] = s;
}

/* Appends a rule that returns `action` if the system call's number is `number`. */
static void add_rule(struct program *p, uint32_t number, uint32_t action)
{
    add_instruction(p, (struct sock_filter)BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, number, 0, 1));
    add_instruction(p, (struct sock_filter)BPF_STMT(BPF_RET | BPF_K, action));
}

static void write_program(struct program *p)
{
    const uint32_t deny = SECCOMP_RET_ERRNO | EPERM;
    add_instruction(p, (struct sock_filter)BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, arch)));
    /* Calls through another architecture's ABI are denied, because its system calls have different numbers. */
    add_instruction(p, (struct sock_filter)BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, NATIVE_ARCH, 1, 0));
    add_instruction(p, (struct sock_filter)BPF_STMT(BPF_RET | BPF_K, deny));
    add_instruction(p, (struct sock_filter)BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)));
#if defined __x86_64__
    add_instruction(p, (struct sock_filter)BPF_JUMP(BPF_JMP | BPF_JGE | BPF_K, 0x40000000, 0, 1)); /* x32 ABI */
    add_instruction(p, (struct sock_filter)BPF_STMT(BPF_RET | BPF_K, deny));
#endif
    for (uint32_t i = 0; i < N_HOT_SYSCALLS; i++) {
        add_rule(p, HOT_SYSCALLS[i], SECCOMP_RET_ALLOW);
    }
    for (uint32_t i = 0; i < N_DENIED_SYSCALLS; i++) {
        add_rule(p, DENIED_SYSCALLS[i], deny);
    }
    add_instruction(p, (struct sock_filter)BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW));
}

/* Installs the filter on all threads. SPEC_ALLOW keeps older kernels from also turning on mitigations against
 * speculative execution attacks. Those slow the whole process down, and only matter to a process that runs untrusted
 * native code. A kernel that rejects the flag gets the filter without it. */
static bool install_filter(void)
{
    struct program p = {.n = 0};
    write_program(&p);
    struct sock_fprog filter = {.len = p.n, .filter = p.instructions};
    const unsigned long all = SECCOMP_FILTER_FLAG_TSYNC;
    return syscall(__NR_seccomp, SECCOMP_SET_MODE_FILTER, all | SECCOMP_FILTER_FLAG_SPEC_ALLOW, &filter) == 0 ||
           (errno == EINVAL && syscall(__NR_seccomp, SECCOMP_SET_MODE_FILTER, all, &filter) == 0);
}

bool sandbox_filter_syscalls(char *message, size_t size)
{
    if (!sandbox_no_new_privileges()) {
        snprintf(message, size,
                 "cannot set no_new_privs (%s): the node runs without it and without a system call filter",
                 strerror(errno));
        return false;
    }
    if (!install_filter()) {
        snprintf(message, size,
                 "no new privileges; cannot install the system call filter (%s), so the node runs without it",
                 strerror(errno));
        return false;
    }
    snprintf(message, size,
             "no new privileges, and %d system calls that a node never needs are refused (SECCOMP=off allows them)",
             N_DENIED_SYSCALLS);
    return true;
}

#else

bool sandbox_filter_syscalls(char *message, size_t size)
{
    snprintf(message, size, "%s system calls are not filtered in this build",
             sandbox_no_new_privileges() ? "no new privileges;" : "cannot set no_new_privs;");
    return false;
}

#endif
