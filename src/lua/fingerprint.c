/* Computes the fingerprint of the script engine: a hash of the results of some probe scripts and of the work that they
 * are charged.
 *
 * It describes behaviour, not machine code, so builds from different compilers and distributions share a fingerprint as
 * long as they compute the same results. Nodes with different fingerprints refuse to connect. The probes are therefore
 * part of the peer protocol: they must not change, and new ones need a second fingerprint. */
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

static void echo_last_argument(void *arg, const slice_t *argv, uint32_t argc, struct buf *reply)
{
    (void)arg;
    resp_bulk(reply, argv[argc - 1]);
}

uint64_t scripts_fingerprint(struct scripts *s)
{
    struct buf results = {0};
    for (size_t i = 0; i < sizeof PROBES / sizeof PROBES[0]; i++) {
        int64_t work = SCRIPT_WORK;
        size_t from = results.len;
        scripts_run(s, &(struct script_request){.text = slice_str(PROBES[i]), .work = &work},
                    &(struct script_host){.call = echo_last_argument}, &results);
        /* No probe may fail, because stopping early would hide any differences in the rest of it. */
        syn_assert(results.ptr[from] != '-');
        buf_put_u64(&results, (uint64_t)work);
    }
    uint64_t fingerprint = hash_bytes(0, buf_slice(&results)) | 1;
    buf_fini(&results);
    return fingerprint;
}
