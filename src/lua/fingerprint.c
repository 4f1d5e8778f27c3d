/* Computes the fingerprint of the script engine: a hash of the results of some probe scripts and of the work that they
 * are charged.
 *
 * It describes behaviour, not machine code, so builds from different compilers and distributions share a fingerprint as
 * long as they compute the same results. Nodes with different fingerprints refuse to connect. The probes are therefore
 * part of the peer protocol: they must not change, and new ones need a further fingerprint. */
#include "lua/scripts.h"

#include "communication/resp.h"
#include "utils/assert.h"
#include "utils/hash.h"

static const char *const PROBES[] = {
    /* Reading numbers. */
    "local r = {} for _, s in ipairs{'0b11', '0x1F', '0x1.8p1', '0x', ' 12 ', '-7', '1e23', '1e', '.5', '1,5', 'inf', "
    "'nan', '2.4703282292062328e-324', '9007199254740993', '18446744073709551616', 'zz'} do "
    "for _, base in ipairs{2, 8, 10, 16, 36} do local n = tonumber(s, base) "
    "r[#r + 1] = n and string.format('%.17g', n) or 'nil' end end return r",
    /* Writing numbers. */
    "local r = {} for _, n in ipairs{0, 0.5, 2.5, -1 / 3, 999999.5, 1e15, 1e100, 5e-324, 1 / 0, 0 / 0} do "
    "r[#r + 1] = n .. string.format(' %.0f %+12.3e %#g %G %.17g', n, n, n, n, n) end "
    "r[#r + 1] = string.format('%5d|%-5i|%05u|%#x|%#o|%c|%.2s|%q', -1, 2, 3, 255, 8, 65, 'abc', 'a\\n\\0') "
    "return {r, {double = 0.1}, redis.call('echo', 0.1)}",
    /* Real functions. */
    "local r = {} for _, f in ipairs{'sin', 'cos', 'tan', 'atan', 'sinh', 'exp', 'log', 'log10', 'sqrt', 'floor', "
    "'ceil', 'modf', 'frexp'} do for _, x in ipairs{-2.5, 1e-310, 0.7, 1e22} do "
    "r[#r + 1] = struct.pack('>d', (math[f](x))) end end "
    "return {r, struct.pack('>dddd', 10 ^ 0.3, math.fmod(1e22, 0.7), math.ldexp(3, -1075), 5.5 % -2), "
    "math.random(1e9)}",
    /* Character classes, case and order. */
    "local all = '' for i = 0, 255 do all = all .. string.char(i) end local r = {all:upper(), all:lower()} "
    "for class in ('acdlpsuwx'):gmatch('.') do r[#r + 1] = all:gsub('[^%' .. class .. ']', '') end "
    "local names = {'b', 'A', 'a', '\\233', 'B', '_', '10', '9', 'a\\0b', ''} table.sort(names) "
    "return {r, names, select(2, loadstring('local \\233 = 1')), select(2, loadstring('return 1..2'))}",
    /* The order of keys, addresses, and when garbage is collected. */
    "local t, r = {}, {} for i = 1, 20 do t[{}] = i t['k' .. i] = -i t[i * 1.5] = 100 + i end "
    "for _, v in pairs(t) do r[#r + 1] = v end for name in pairs(_G) do r[#r + 1] = name end "
    "collectgarbage() return {r, tostring({}), tostring(collectgarbage('count'))}",
    /* The libraries. */
    "local value = {1, 0.1, 1e300, 'a/\\0\\233', {k = cjson.null}, {}} "
    "return {cjson.encode(value), cjson.encode(cjson.decode('[1e-7, 0x10, -0, \"\\\\u00e9\"]')), "
    "tostring(cjson.decode('INF')), select(2, pcall(cjson.decode, '{')), cmsgpack.pack(value), "
    "bit.tohex(bit.rol(0x12345678, 12)), bit.tobit(2 ^ 40 + 5), bit.arshift(-256, 4), _VERSION, cjson._VERSION}",
};

/* The probes of the second fingerprint, which cluster version 9 added. */
static const char *const PORTABLE_PROBES[] = {
    /* The remainder: folded by the compiler, of numbers, and of strings. */
    "local now, step = 1798443139623, 1000 / 3 "
    "return struct.pack('>dddd', 1798443139623 % (1000 / 3), now % step, tostring(now) % step, 1e308 % 1e-308)",
    /* Numbers that do not fit an integer. */
    "local r = {} for _, n in ipairs{-1, -2 ^ 31 - 191, 2 ^ 31 + 65, 2 ^ 63, 2 ^ 64, -2 ^ 64, 1 / 0, -1 / 0, 0 / 0} do "
    "r[#r + 1] = {string.format('%d %x %c', n, n, n), select(2, pcall(cjson.encode, {[n == n and n or 1] = 1})), "
    "('abc'):sub(n), bit.tobit(n), struct.pack('>i8', n), n} end return r",
    /* Which NaN an operation returns. A command's argument shows its sign, and bit.tobit its payload. */
    "local r, values = {}, {0, -1, 1 / 0, struct.unpack('>d', '\\127\\248\\0\\0\\0\\0\\0\\1'), "
    "(struct.unpack('>d', '\\255\\240\\0\\0\\0\\0\\0\\2'))} "
    "local function show(...) for _, n in ipairs{...} do r[#r + 1] = redis.call('echo', n) .. bit.tobit(n) end end "
    "for _, a in ipairs(values) do show(-a, math.sqrt(a), math.floor(a), math.abs(a), math.rad(a), math.log(a), "
    "a + 'nan(3)', 'nan(3)' * a) for _, b in ipairs(values) do "
    "show(a + b, a - b, a * b, a / b, a % b, a ^ b, math.fmod(a, b)) end end return r",
    /* The order in which arguments are checked, and bytes above 127, whose sign in C depends on the processor. */
    "local r = {} for _, f in ipairs{math.atan2, math.fmod, math.pow, math.ldexp, string.format, struct.pack, "
    "cjson.decode, loadstring} do r[#r + 1] = select(2, pcall(f, '%\\233', {})) end return r",
};

static void echo_last_argument(void *arg, const slice_t *argv, uint32_t argc, struct buf *reply)
{
    (void)arg;
    resp_bulk(reply, argv[argc - 1]);
}

static uint64_t hash_probes(struct scripts *s, const char *const *probes, size_t count, struct ceiling ceiling)
{
    struct buf results = {0};
    for (size_t i = 0; i < count; i++) {
        int64_t work = SCRIPT_WORK;
        size_t from = results.len;
        char sha[SCRIPT_SHA_BYTES + 1];
        struct script_request request = {
            .text = slice_str(probes[i]), .work = &work, .sha = ceiling.work > 0 ? sha : NULL, .ceiling = ceiling};
        script_sha(request.text, sha);
        scripts_run(s, &request, &(struct script_host){.call = echo_last_argument}, &results);
        /* No probe may fail, because stopping early would hide any differences in the rest of it. */
        syn_assert(results.ptr[from] != '-');
        buf_put_u64(&results, (uint64_t)work);
    }
    uint64_t fingerprint = hash_bytes(0, buf_slice(&results)) | 1;
    buf_fini(&results);
    return fingerprint;
}

uint64_t scripts_fingerprint(struct scripts *s)
{
    return hash_probes(s, PROBES, sizeof PROBES / sizeof PROBES[0], (struct ceiling){0});
}

uint64_t scripts_portable_fingerprint(struct scripts *s)
{
    return hash_probes(s, PORTABLE_PROBES, sizeof PORTABLE_PROBES / sizeof PORTABLE_PROBES[0],
                       (struct ceiling){SCRIPT_WORK, SCRIPT_MEMORY_BYTES});
}
