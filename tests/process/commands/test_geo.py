"""Tests GEO searches against a full scan, and with other features. test_random_commands.py compares them with Redis."""
import math
import random

from harness import expect_error
from support.keyspace import cluster_with_engine
from support.large_values import PATIENT
from traits import traits

TRAITS = traits(pbft=True)

LATITUDE_MAX = 85.05112878


def distance(a, b):
    east, north = (math.sin(math.radians(one - other) / 2) for one, other in zip(a, b))
    narrowing = math.cos(math.radians(a[1])) * math.cos(math.radians(b[1]))
    return 2 * 6372797.560856 * math.asin(min(1, math.sqrt(north ** 2 + narrowing * east ** 2)))


def is_in_box(centre, width, height, point):
    corner = centre[0], point[1]
    return distance(centre, corner) <= height / 2 and distance(corner, point) <= width / 2


@traits(tier='full')
def test_searches_find_what_a_full_scan_finds():
    """Many of the points are on or near the edges of the map, where Redis misses some."""
    rng = random.Random(1)

    def position():
        return [rng.choice((1, -1)) * limit * rng.choice((1, 1 - 10 ** rng.uniform(-8, 0), rng.random())) for limit in (180, LATITUDE_MAX)]

    with cluster_with_engine(1, env=PATIENT) as cluster, cluster.nodes[0].client(proto=3) as client:
        names = [f'm{i}' for i in range(300)]
        client.cmd('GEOADD', 'k', *(word for name in names for word in (*position(), name)))
        points = dict(zip(names, client.cmd('GEOPOS', 'k', *names)))
        for _ in range(300):
            centre, width, height = position(), *(10 ** rng.uniform(rng.choice((-1, 5)), 7.7) for _ in range(2))
            circle = client.cmd('GEOSEARCH', 'k', 'FROMLONLAT', *centre, 'BYRADIUS', width, 'm')
            assert sorted(circle) == sorted(name for name in names if distance(centre, points[name]) <= width), (centre, width)
            box = client.cmd('GEOSEARCH', 'k', 'FROMLONLAT', *centre, 'BYBOX', width, height, 'm')
            assert sorted(box) == sorted(name for name in names if is_in_box(centre, width, height, points[name])), (centre, width, height)
        assert all(name in client.cmd('GEORADIUSBYMEMBER_RO', 'k', name, 0, 'm') for name in names)
        assert client.cmd('GEORADIUS', 'k', 13, 52, 'inf', 'km', 'STOREDIST', 'far') == len(names)
        for name, km in client.cmd('ZRANGE', 'far', 0, -1, 'WITHSCORES'):
            assert math.isclose(km * 1000, distance((13, 52), points[name]), rel_tol=1e-13), name


def test_a_box_includes_its_border_across_the_date_line():
    with cluster_with_engine(1, env=PATIENT) as cluster, cluster.nodes[0].client() as client:
        client.cmd('GEOADD', 'k', 180, 10, 'm')
        for centre in (-180 + 1.37 ** -i for i in range(-5, 35)):
            # This box ends exactly at the member.
            latitude = client.cmd('GEOPOS', 'k', 'm')[0][1]
            assert client.cmd('GEORADIUS', 'k', centre, latitude, 'inf', 'm', 'STOREDIST', 'd') == 1
            width = 2 * float(client.cmd('ZSCORE', 'd', 'm'))
            assert client.cmd('GEOSEARCH', 'k', 'FROMLONLAT', centre, latitude, 'BYBOX', width, 0, 'm') == ['m'], centre


def test_any_score_is_a_position():
    with cluster_with_engine(1, env=PATIENT) as cluster, cluster.nodes[0].client(proto=3) as client:
        for score in ('-inf', '-1e30', '-1', '0.5', '9e18', '1e19', 'inf'):
            client.cmd('ZADD', 'k', score, 'm')
            (longitude, latitude), = client.cmd('GEOPOS', 'k', 'm')
            assert abs(longitude) <= 180 and abs(latitude) <= LATITUDE_MAX
            assert client.cmd('GEORADIUSBYMEMBER', 'k', 'm', 1, 'm') == ['m'] * (score == '0.5')


def test_a_search_pays_only_for_its_area():
    search = "local n = 0 for i = 1, 200 do n = n + #redis.call('GEORADIUS_RO', 'k', 5, 5, ARGV[1], 'km', 'COUNT', 9) end return n"
    with cluster_with_engine(1, env={**PATIENT, 'WORK_CEILING': '20ms'}) as cluster, cluster.nodes[0].client() as client:
        client.cmd('GEOADD', 'k', *(word for i in range(10000) for word in (i % 100 / 10, i // 100 / 10, i)))
        assert client.cmd('EVAL', search, 1, 'k', 12) == 200 * 5
        assert 'WORK_CEILING' in expect_error('ERR', client.cmd, 'EVAL', search, 1, 'k', 2000)


def test_destinations_are_checked_and_stay_in_their_database():
    forms = ('GEORADIUS {0} 1 2 9 km COUNT 1 STORE {1}', 'GEORADIUS {0} 1 2 9 km STORE store STOREDIST {1}',
             'GEORADIUSBYMEMBER {0} store 9 km STOREDIST {1}', 'GEOSEARCHSTORE {1} {0} FROMMEMBER store BYRADIUS 9 km')
    with cluster_with_engine(1, env=PATIENT) as cluster, cluster.nodes[0].client() as admin, cluster.nodes[0].client() as user:
        admin.cmd('ACL', 'SETUSER', 'ann', 'on', 'nopass', '%R~in', '%W~out', '%W~store', '+@geo', '+select')
        user.cmd('AUTH', 'ann', 'any')
        assert admin.cmd('SELECT', 3) == user.cmd('SELECT', 3) == 'OK'
        admin.cmd('GEOADD', 'in', 1, 2, 'store')
        for form in forms:
            assert user.cmd(*form.format('in', 'out').split()) == admin.cmd('DEL', 'out') == 1
            for name in ('in', 'out'):
                expect_error('NOPERM', user.cmd, *form.format(name, name).split())
