/* Provides fast, insecure hashes and signatures for PBFT in the simulator. A simulated node cannot forge another's
 * signature, because only this file derives the secrets. */
#include "sim_internal.h"

#include "consensus/pbft/pbft_crypto.h"
#include "utils/hash.h"

static uint32_t owners[SIM_NODES_MAX];
static struct pbft_crypto cryptos[SIM_NODES_MAX];

static void sim_hash(void *ctx, slice_t bytes, struct pbft_digest *out)
{
    (void)ctx;
    for (uint32_t i = 0; i < PBFT_DIGEST_BYTES / 8; i++) {
        le64_put(out->b + 8 * (size_t)i, hash_bytes(i + 1, bytes));
    }
}

static void compute_signature(uint32_t owner, slice_t bytes, struct pbft_sig *out)
{
    uint64_t secret = hash_u64((owner + 1) * UINT64_C(0x9e3779b97f4a7c15)), h = hash_bytes(secret, bytes);
    for (uint32_t i = 0; i < PBFT_SIG_BYTES / 8; i++) {
        le64_put(out->b + 8 * (size_t)i, hash_u64(h + i));
    }
}

static void sim_sign(void *ctx, slice_t bytes, struct pbft_sig *out)
{
    compute_signature(*(const uint32_t *)ctx, bytes, out);
}

static bool sim_verify(void *ctx, uint32_t replica, slice_t bytes, const struct pbft_sig *sig)
{
    (void)ctx;
    struct pbft_sig want;
    compute_signature(replica, bytes, &want);
    return memcmp(&want, sig, sizeof want) == 0;
}

const struct pbft_crypto *sim_fake_crypto(uint32_t index)
{
    owners[index] = index;
    cryptos[index] =
        (struct pbft_crypto){.ctx = &owners[index], .hash = sim_hash, .sign = sim_sign, .verify = sim_verify};
    return &cryptos[index];
}
