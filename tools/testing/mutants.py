#!/usr/bin/env python3
"""The mutant table: plants each known fault, one at a time, and shows which test kills it.

  tools/testing/mutants.sh [--seeds N] [NAME ...]    all mutants found in src/ and sim/, or those named

A mutant is a MUTANT("name") in the source: false in every ordinary build, true in a -Dmutants=true build when the environment
says SYN_MUTANT=name. The unit tests, simulator seeds and tests of libsynaxis that reach it run, fastest first, until one fails.
Exit code 1 when a mutant survived, or when a test fails with no mutant planted.
"""
import argparse
import concurrent.futures
import glob
import os
import re
import subprocess
import sys
import time

import mutant_search

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
BUILD = 'build-mutants'

# What each one breaks. S1-S66 are scenarios in which other systems failed; I, K, N, R and W are rows and invariants of docs/.
WHAT = {
    'S1': 'a read counts acknowledgements of an earlier round',
    'S2': 'a fresh leader answers reads before its no-op is committed',
    'S3': 'a leader counts itself before its own write is durable',
    'S5': 'learners are counted for votes and commit',
    'S7': 'no PreVote and no stickiness',
    'S8': 'granting a pre-vote counts as hearing from a leader',
    'S9': 'a transfer that timed out is never given up',
    'S10': 'members are changed before the term has committed, or twice at once',
    'S11': 'cutting a configuration entry leaves it in force',
    'S13': 'entries of older terms are committed by counting',
    'S14': 'a follower commits past what the message verified',
    'S15': 'a snapshot is acknowledged before it is durable',
    'S17': 'an old write speaks for entries that replaced its own',
    'S19': 'a voter refuses the candidate it voted for when asked again',
    'S21': 'applying depends on something that differs between replicas',
    'S23': 'damage in the middle of the log is cut like a torn tail',
    'S25': 'the rest behind a torn tail is not zeroed',
    'S26': 'a rename is not followed by a sync of the directory',
    'S28': 'a failed sync is tried again, and believed',
    'S29': 'nothing is synced at all',
    'S30': 'blocks of another node, segment or life are accepted',
    'S31': 'a segment may follow one that is missing',
    'S43': 'requests of a session that ended keep waiting',
    'S45': 'the token of a granted lock does not rise',
    'S46': 'readers overtake a waiting writer',
    'S47': 'a request that is asked again is carried out again',
    'S48': 'an upgrade does not look for the deadlock it closes',
    'S48-phantom': 'a cancelled request leaves its edges in the graph',
    'S49a': 'an ended session is kept alive',
    'R6a': 'an append is acknowledged before it is durable',
    'R6b': 'a vote is answered before it is durable',
    'R7': 'the vote is not written',
    'R8': 'the commit index falls',
    'R17a': 'silence counts though nobody has read the links',
    'R17b': 'bytes that a leader\'s heartbeats stand behind do not count',
    'R17c': 'who paused and went on is not given more time',
    'C9': 'clients that keep copies are told after the write is acknowledged',
    'K4': 'a lock is granted to a session that has ended',
    'K5': 'a lock ends although it was renewed meanwhile',
    'K6': 'who comes first is not who is served first',
    'K7': 'a freed lock is not granted to who waits for it',
    'K8': 'who stands ahead in a queue is no part of a cycle over groups',
    'K9': 'a stale lock_id releases another holder',
    'K10': 'the answer of a repeated request is forgotten',
    'K14': 'a repeated IDEM id confirms a lock that has been lost',
    'K11': 'a cancelled request may still be granted',
    'S50b': 'the generation does not rise when a member dies',
    'S50': 'a claim of an old generation is granted',
    'S51': 'what a consumer has in hand cannot be settled once its partition is another\'s',
    'S52': 'of several receipts in one request only the last is settled',
    'S53': 'a late acknowledgement settles the delivery of another consumer',
    'S54': 'a message that dies is gone',
    'S55': 'a publish that is tried again is stored twice',
    'S57': 'data that was sent before an invalidation is installed after it',
    'S58': 'the line of a write is owned although it was invalidated since',
    'S59': 'an invalidation is acknowledged by who still waits for data, and forgotten',
    'S60': 'who asks to upgrade is believed to have a copy',
    'S61': 'a dirty owner answers a snoop without its value',
    'S62': 'who does not answer is taken to have answered, though its lease lives',
    'S63': 'an answer to an earlier invalidation counts for the newest',
    'S64': 'a late flush is taken over a newer value',
    'S65': 'a new home begins before the leases of the old one are over',
    'S66': 'the key of an owner that was lost is not fenced',
    'S67': 'an answer is taken for an error by its first byte',
    'MC6': 'a lease that had ended at its home is prolonged by the next',
    'MC14': 'a fill lease that a write has ended becomes valid again with the next lease',
    'MC17': 'a fill is refused because its lease has passed to another client',
    'LEASE_MISSED': 'kept lines become valid again although an invalidation never arrived',
    'LEASE_LIMIT': 'a lower lease limit is recorded while a longer lease still runs',
    'LEASE_READ_EXPIRED': 'a leader reads without a ReadIndex round after its lease has expired',
    'LEASE_READ_STREAMS': 'a new leader reveals a change of a stream while the former one can still read under its lease',
    'LEASE_OWNER': 'ownership that was given under an earlier lease is taken up',
    'DECLARED_OWNER': 'a write that bypasses the lines does not invalidate the copy of the owner',
    'DELAYED_READ': 'a delayed read still waits after its entry has been applied',
    'STORE_POSITION': 'the position of a key is still used after FLUSHALL',
    'STORE_WATCH': 'WATCH misses a key that was created and deleted again',
    'Q1': 'a publish is acknowledged and now and then not stored',
    'Q3': 'now and then an offset is left out',
    'Q4': 'a key has two messages out at once',
    'Q5': 'a delivery is available again before its time is over',
    'Q6': 'an acknowledged message comes again',
    'Q7': 'a redelivery is not counted',
    'Q8': 'a message dies one delivery too late',
    'F2': 'nodes that are added together begin a cluster of their own',
    'F3': 'who joins does not learn how the cluster was created',
    'F4': 'the first configuration of a group is computed anew at each start',
    'F6': 'the log is never cut while a group is idle',
    'F7': 'what makes room on a full disk does not start the clean-up',
    'F9': 'the 64th name in the life of a cluster is an assertion',
    'FLOOR_ENTRY': 'a leader serves a group that is below the floor version',
    'FLOOR_WAIT': 'a node raises old data without waiting for the other members',
    'F14': 'an old copy of a directory is let in',
    'K12': 'a lock without a TTL gets the one that each replica is set to',
    'I34_ANSWER': 'an answer of a peer is read whatever its form',
    'Q11_FORMER': 'a stream is written by nodes that have not heard that another has its name',
    'G2': 'parts that no key has never go',
    'Q12_AGE': 'messages age by the wall clocks of those who take requests',
    'Q12': 'what only the newest consumer group has read is removed',
    'Q20': 'a retry keeps the place of its offset',
    'Q20_KEY': 'a retry in an ORDERED topic waits for the whole backlog',
    'Q20_STARVED': 'a retry waits until no other message is ready',
    'Q21_EARLY': 'a message that was acknowledged with EARLY can still be cancelled',
    'Q21_GROUP': 'any consumer group decides an outcome, even if the publisher has named one',
    'Q21_PAYLOAD': 'the message store frees a message that an outcome keeps',
    'Q21_RESULT': 'now and then an outcome is described with the result of another',
    'Q22_DEAD': 'a batch counts a dead letter as a success',
    'Q22_EARLY': 'now and then the last message of a batch is released at once',
    'Q22_NEVER': 'a batch with several failures never releases its last message',
    'Q23': 'a unique key stays taken after its message was delivered',
    'Q24_DEAD': 'a dead letter does not wake those who wait for it',
    'Q24_LATER': 'a later QUEUE.WAIT does not end the earlier one',
    'Q14': 'claims ignore priorities',
    'Q14_KEY': 'a message with a priority overtakes an earlier one of its key',
    'Q15': 'a new consumer group is admitted before it has its positions',
    'Q16': 'an idle consumer of a shared group stays at an empty Raft group',
    'Q14_TRIM': 'the index forgets the newest message of a key when its oldest one is removed',
    'Q14_FULL': 'a position at its limit makes a claim ignore the priorities of its other partitions',
    'UPGRADE_PRICES': 'a newer program charges its own prices for collections before the cluster is upgraded',
    'Q17': 'a follower does not fetch a chunk of which it lacks the beginning or the middle',
    'Q17_END': 'a follower does not fetch a chunk of which it lacks the end',
    'Q18': 'the messages of a claim that has moved to another Raft group are dropped',
    'BUSY_TERM': 'a BUSY frame commits an entry of another term',
    'DRAIN_MULTI': 'a stopping node closes a connection in the middle of a transaction',
    'OVERDRAFT_UNBOUNDED': 'the overdraft of a full database never ends',
    'OVERDRAFT_JOBS': 'workers get new jobs after half of the overdraft is used',
    'UPLOAD_GAP': 'a part of an upload is appended although an earlier one is missing',
    'Q10': 'a new assignment moves everything',
    'N2': 'a copy of a forwarded request or answer is believed',
    'W5': 'what a failed sync left in the page cache is built upon',
    'W7': 'the log is cut before the snapshot that covers it is durable',
    'W9': 'a run of entries does not replace what lay behind it',
    'W12': 'a snapshot counts before the backlog files that it needs are durable',
    'W12-longer': 'a received backlog file takes the place of a longer one',
    'W13': 'a damaged backlog file is taken from a peer',
    'W14': 'what is left of a replica that has ended counts again after a start',
    'SETTLED_BARRIER': 'locks and messages of a transaction are seen before its keys',
    'SETTLED_VALUE': 'one key of a transaction is seen before another',
    'ENGINE_DEFERRED': 'deferred units are sent again out of order',
    'ENGINE_GUARD': 'a write runs although the batch before it has not been executed',
    'ENGINE_ORIGIN': 'PBFT: a batch may carry the request ID of another node',
    'ENGINE_OVERTAKE': 'a write overtakes a read that waits for a cached copy',
    'ENGINE_READ_ORDER': 'a read counts although it may have overtaken an earlier one of its connection',
    'ENGINE_RESENT': 'a batch that is sent again is executed again',
    'ENGINE_SHARED': 'a node keeps its copy of a key that another unit of the entry wrote',
    'ENGINE_UNDECLARED': 'the copies of keys that a script did not declare stay valid',
    'ENGINE_WATCH': 'a transaction runs although a watched key has changed',
    'RELEASE_BARRIER': 'the next holder of a lock reads old copies of what was written before its pipelined release',
    'LENT_LEASE_END': 'a gateway\'s lease outlasts that of the leader\'s node',
    'LENT_REPORT': 'a former leader reports while its gateways still have leases',
    'LENT_RESTART': 'a restarted leader reports at once, although it may have lent leases',
    'LENT_RENEWAL': 'a gateway that does not acknowledge an invalidation keeps its lease',
    'LENT_ROUNDING': 'a very short lease ends later at its gateway than at the leader',
    'LENT_SLOT': 'the slot of a gateway with a valid lease is given to another',
    'LENT_MISSED': 'a gateway that has missed an invalidation resumes its copies',
    'COPY_TTL': 'a member or gateway with a slow clock serves a key that has expired at the leader',
    'LENT_WRITE': 'a write does not wait for the copies of gateways',
    'LENT_ONCE': 'a value that was not lent answers a read that began after its request',
    'MIXED_NO_TOPIC': 'the later commands of a pipeline overtake one that is retried because its topic was replaced',
    'RELEASE_OVERTAKE': 'a pipelined release does not wait for the write before it',
    'COLLECTION_RANDOM': 'each replica chooses the members of SPOP by itself',
    'POP_ASLEEP': 'a push does not wake the clients that wait for its list',
    'POP_EXPIRED': 'the elements of an expired handover are dropped',
    'POP_GONE': 'a pop is confirmed although its client has gone',
    'POP_ORDER': 'popped items go back in reverse order',
    'POP_UNCONFIRMED': 'a pop whose reply was written is not confirmed',
    'PUBSUB_GAP': 'a feed goes on although the backlog lacks messages',
    'PUBSUB_REPEATED': 'a late answer to a fetch is delivered again',
    'PUBSUB_UNDONE': 'a transaction that is undone keeps its messages',
    'PUBSUB_UNSETTLED': 'a message is delivered before cached copies are invalidated',
    'TRACKING_CATCH_UP': 'a gateway replies to a tracking client before it has polled for earlier changes',
    'TRACKING_GAP': 'a leader does not report that its change log has a gap',
    'TRACKING_OVERTAKE': 'a gateway sends an invalidation before an older reply',
    'TRACKING_OWN_WRITE': 'a gateway waits for a poll to invalidate the keys that its own client has written',
    'TRACKING_REWIND': 'a gateway does not poll for the changes since a new read',
    'TRACKING_SAME_ENTRY': 'a read in the log misses a later write of its own entry',
    'TRACKING_SILENCE': 'a gateway that is cut off lets its clients keep their copies',
    'EVICTION_DATABASE': 'keys are evicted under the policy of another database',
    'SNAPSHOT_STEP': 'a table is written into a snapshot in one step',
    'SNAPSHOT_COPY': 'what changes is in the snapshot as it is later',
    'SNAPSHOT_PIECE': 'all of a state machine is one piece of the snapshot',
    'PB2': 'PBFT: f+1 votes are a quorum',
    'PB3': 'PBFT: VIEW-CHANGE shows no certificates',
    'PB4': 'PBFT: the certificate of the lowest view is selected',
    'PB5': 'PBFT: checkpoints count whatever their root',
    'PB6': 'PBFT: requests need no signature',
    'PB6b': 'PBFT: a request is executed each time it is ordered',
    'PB11': 'PBFT: a restarted replica votes where it may have voted',
    'PB12': 'PBFT: a view is given up before a quorum wants it',
    'A6': 'PBFT: COMMIT leaves before the certificate is on disk',
    'A7': 'PBFT: a NEW-VIEW needs no quorum',
    'N4': 'PBFT: a replica votes for each proposal',
    'N9': "PBFT: one replica's word decides",
    'N10': 'PBFT: unverified votes form a certificate',
    'N10b': 'PBFT: a certificate keeps votes whose signatures are invalid',
    'N10c': "PBFT: an unverified logged vote validates a peer's certificate",
    'N10d': 'PBFT: a vote that another replica relayed is not verified',
    'N11': 'PBFT: f votes are enough to skip verifying a proposal',
    'T1': 'PBFT: log time goes on between two primaries',
    'T2': 'PBFT: any time is voted for',
    'B4': 'PBFT: signatures in certificates are not checked',
    'B5b': 'PBFT: a NEW-VIEW may mix old and new watermarks',
    'B6': 'PBFT: transferred parts are not compared with the root',
    'D6': 'PBFT: a lost disk is measured by whatever others say',
    'S33': "PBFT: a new view begins at the replica's own watermark",
    'S34': 'PBFT: what was dropped is not said again',
    'S35': 'PBFT: VIEW-CHANGEs are not filtered',
    'S36': 'PBFT: a restarted replica is in the view that it had only asked for',
    'S37': "PBFT: COMMITs count only in the replica's own view",
    'S40': "PBFT: the primary's signature is not compared with the batch",
    'PB9': 'PBFT: a peer is given as much as it asks for',
    'HISTORY_QUORUM': 'one replica alone says what the agreed snapshot is',
    'PROOF_EARLY': 'a snapshot that was agreed on counts before the state behind that is proven',
    'SNAPSHOT_FREE': 'what a received snapshot replaces is freed in the loop',
    'E2': 'a group has its next replica before the files of the last one are gone',
    'E4': 'a replica that was removed stays for ever',
    'I1': 'a count of arguments is believed, whatever it is',
    'I31': 'JSON may nest as deep as it likes',
    'I31_BODY': 'a body of any length is taken',
    'FRAME_CRC': 'the checksum of a frame is not looked at',
    'RDB_KEY_TTL': 'an imported key without a TTL gets the TTL of an earlier key',
    'RDB_CHECKSUM': 'RESTORE accepts a payload whose checksum is wrong',
    'RDB_FIELD_TTL': 'a hash is dumped or exported without the TTLs of its fields',
    'CLIENT_EXPIRED': 'libsynaxis returns a lock that expired before its grant was read',
    'CLIENT_FENCE': 'libsynaxis checks a fence itself, and does not send it to the server',
    'CLIENT_REPEAT': 'libsynaxis resends a command that may already have been executed',
    'LUA_BYTECODE': 'a script may load bytecode',
    'LUA_LEFTOVER': "a script's cjson settings carry over to its next run",
    'LUA_CACHED_WORK': 'only replicas that have not cached a script charge for compiling it',
    'ACL_OLD_PASSWORD': 'a removed password still works on a node that has verified it',
    'ACL_FIRST_KEY': "only the first key of a command is checked against the user's patterns",
    'ACL_DATABASE_PREFIX': 'a user of database 0 reaches another database by writing its prefix',
    'ACL_LEASE': 'a node that is cut off serves a deleted user for ever',
    'COLLECTION_SHARED': 'a write to a large collection also changes its copies',
    'COLLECTION_SCORE': 'a member of a large sorted set is still listed under its old score',
    'COLLECTION_SCAN': 'a page ends between members with equal hashes, so a scan may never end',
}


def list_mutants():
    """name -> room (src/<room>/...) of its first place, in order of appearance."""
    found = {}
    files = sorted(path for folder in ('src', 'sim') for path in glob.glob(os.path.join(ROOT, folder, '**', '*.[ch]'), recursive=True))
    for path in files:
        name = os.path.relpath(path, ROOT)
        if name == 'src/utils/mutant.h':
            continue
        with open(path, encoding='utf-8') as stream:
            for mutant in re.findall(r'\bMUTANT\("([^"]+)"\)', stream.read()):
                found.setdefault(mutant, name)
    return found


def build():
    if not os.path.exists(os.path.join(ROOT, BUILD, 'build.ninja')):
        subprocess.run(['meson', 'setup', BUILD, '-Dmutants=true', '-Dtests=enabled', '-Dlto=disabled'], cwd=ROOT, check=True, stdout=subprocess.DEVNULL)
    subprocess.run(['ninja', '-C', BUILD], cwd=ROOT, check=True)


def canary(seeds):
    found = [p for p in glob.glob(os.path.join(ROOT, BUILD, '**', 'synaxis-sim'), recursive=True) if os.access(p, os.X_OK)]
    done = subprocess.run([found[0], '--canary', 'sync-lie', '--seeds', f'1..{seeds}', '--quiet'], cwd=ROOT, capture_output=True, check=False)
    return done.returncode == 1


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('--seeds', type=int, default=1000)
    parser.add_argument('names', nargs='*')
    options = parser.parse_args()
    mutants = list_mutants()
    unnamed = set(mutants) - set(WHAT)
    if unnamed:
        parser.error('no word in WHAT for ' + ', '.join(sorted(unnamed)))
    unknown = set(options.names) - set(mutants)
    if unknown:
        parser.error('no such mutant: ' + ', '.join(sorted(unknown)))
    selected = list(options.names or mutants)
    build()
    tests = mutant_search.simulator_runs(BUILD, options.seeds) + mutant_search.unit_tests(BUILD) + mutant_search.library_tests(BUILD)

    def search(name):
        begun = time.monotonic()
        by = mutant_search.killer(name, tests)
        verdict = f'killed by {by}' if by else 'SURVIVED'
        print(f'{name:12} {WHAT.get(name, mutants[name]):72} {verdict} ({time.monotonic() - begun:.0f} s)\n', end='', flush=True)
        return by

    with concurrent.futures.ThreadPoolExecutor(len(os.sched_getaffinity(0))) as pool:
        unhealthy = [failure for failure in pool.map(mutant_search.Candidate.survey, tests) if failure]
        if unhealthy:
            print(f"without any mutant {', '.join(unhealthy)} fails: repair that first")
            return 1
        survived = [name for name, by in zip(selected, pool.map(search, selected)) if not by]
    total = len(selected)
    if not options.names:
        caught = canary(options.seeds)
        total += 1
        survived += [] if caught else ['canary']
        print(f"{'canary':12} {'the disk says that it has synced, and has not':72} {'killed by simulator' if caught else 'SURVIVED'}")
    print(f'mutants: {total - len(survived)} killed, {len(survived)} survived')
    return 1 if survived else 0


if __name__ == '__main__':
    sys.exit(main())
