"""Sends the same generated calls to Confluent's schema registry and to ours, and compares the answers.

It runs only if `CONFLUENT_REGISTRY` has the address of Confluent's registry. That one needs `mode.mutability=true`, and
the default global config and mode, which the test leaves alone. The test removes its subjects, but uses up ids.
`SEEDS=N` runs the first N sequences, and `SEED=N` repeats one and shortens it. `-s` shows the counts.
"""

import os
from collections import Counter, defaultdict
from uuid import uuid4

import pytest
from registries import Registry
from registry_answers import Sender
from registry_calls import OWN, REORDERED, Call, Generator
from registry_steps import take_step

ADDRESS = os.environ.get("CONFLUENT_REGISTRY")
CALLS = 80

pytestmark = pytest.mark.skipif(not ADDRESS, reason="CONFLUENT_REGISTRY has no address")


def our_answer_has_one_more_member(step):
    call = step.call
    more = "subject" if call.registers else "deleted" if call.looks_up else "id" if call.reads_by_id else None
    return step.difference == more and more not in step.theirs.content


def a_deleted_version_stays_when_its_schema_comes_again(step):
    return (
        step.call.registers
        and keeps_deleted_versions(step)
        and all(it["id"] == step.ours.content["id"] for it in step.only_our_versions)
    )


def deleted_versions_stay_when_the_mode_becomes_import(step):
    """Confluent deletes them permanently, and refuses the mode if one of them is referred to."""
    is_asked = step.call.content == {"mode": "IMPORT"} and not step.call.has("force")
    return is_asked and (keeps_deleted_versions(step) or step.codes == (42206, 200))


def keeps_deleted_versions(step):
    return (
        step.codes == (200, 200)
        and step.members <= {"subject"}
        and step.their_versions.items() < step.our_versions.items()
        and all(it.get("deleted") for it in step.only_our_versions)
    )


def a_config_falls_back_member_by_member(step):
    """Confluent fills in the level that it was started with. So it also has a config where no member is set."""
    own = {} if step.ours.code in [40401, 40408] else step.ours.content
    return (
        step.call.route == "/config/{subject}"
        and not step.call.has("defaultToGlobal")
        and step.theirs.content == {"compatibilityLevel": "BACKWARD"} | own
    )


def a_text_alone_finds_any_version_with_it(step):
    """Confluent finds only one without metadata, or with the metadata that a new version would get."""
    return (
        finds_a_version(step)
        and not any(step.call.content.get(it) for it in ["metadata", "id", "version"])
        and (step.theirs.code != 200 or "version" in step.members)
        and ("metadata" in step.ours.content or "metadata" in step.theirs.content or adds_metadata(step))
    )


def finds_a_version(step):
    """Whether ours answers with a version that it had, and that has the text of the call in some order."""
    return (
        (step.call.looks_up or step.call.registers)
        and (step.ours.status, step.our_versions) == (200, step.before)
        and any(it.ours.content["id"] == step.ours.content["id"] for it in registrations_of_its_text(step))
    )


def registrations_of_its_text(step):
    registrations = [it for it in step.earlier if it.call.registers and it.ours.status == 200]
    return [it for it in registrations if sorted(it.call.content["schema"]) == sorted(step.call.content["schema"])]


def adds_metadata(step):
    return "defaultMetadata" in step.config or "overrideMetadata" in step.config


def a_repeated_request_with_a_version_gets_its_first_answer(step):
    return finds_a_version(step) and step.call.content.get("version") == step.ours.content["version"]


def a_text_is_stored_as_sent_also_with_normalize(step):
    """Confluent stores the normalized one, and compares a normalized request with each text as it is stored."""
    if not (step.call.looks_up or step.call.registers) or 200 not in step.codes:
        return False
    steps = [step, *registrations_of_its_text(step)]
    is_normalized = any(it.call.has("normalize") or it.config.get("normalize") for it in steps)
    # Normalizing also writes out the full name of a Protobuf type.
    texts = [it.call.content["schema"] for it in steps]
    return is_normalized and any(it in REORDERED or "Part part" in it for it in texts)


def the_order_of_custom_attributes_makes_no_other_avro_schema(step):
    content = step.call.content
    return (content.get("schemaType"), step.ours.status) == ("AVRO", 200) and any(
        it.ours.content["id"] == step.ours.content.get("id") and it.call.content["schema"] != content["schema"]
        for it in registrations_of_its_text(step)
    )


def a_schema_that_the_subject_has_is_compatible(step):
    """Registering it succeeds in both registries."""
    ids = [it["id"] for it in step.versions_of_subject if not it.get("deleted")]
    return (
        step.call.route == "/compatibility/subjects/{subject}/versions"
        and (step.difference, step.ours.content) == ("is_compatible", {"is_compatible": True})
        and any(it.ours.content["id"] in ids for it in registrations_of_its_text(step))
    )


def an_import_never_replaces_a_version(step):
    content = step.call.content
    return step.codes == (200, 42205) and "id" in content and (step.subject, content.get("version")) in step.before


def compatibility_goes_by_the_metadata_that_the_version_would_get(step):
    return (
        step.difference == "is_compatible"
        and "compatibilityGroup" in step.config
        and ("metadata" not in step.call.content or adds_metadata(step))
    )


def latest_counts_deleted_versions_where_the_call_does(step):
    return (
        step.call.version in ["latest", -1]
        and "{version}" in step.call.route
        and (step.call.has("deleted") or step.call.has("permanent"))
        and any(it.get("deleted") for it in step.versions_of_subject[-1:])
    )


def force_never_skips_compatibility(step):
    return step.call.registers and step.call.has("force") and step.codes == (200, 40901)


def a_request_with_several_faults_may_get_another_one_named(step):
    if step.call.method == "DELETE":
        return step.theirs.code in [42205, 42206] and step.ours.code in [40405, 40407]
    return step.call.registers and step.theirs.code != step.ours.code and set(step.codes) <= {40901, 42201, 42205}


def aliases_tags_validation_of_fields_and_contexts_are_refused(step):
    members = {"alias", "schemaTagsToAdd", "validateFields"} & set(step.call.content)
    return step.ours.status == 422 and (bool(members) or f":.{OWN}:" in step.call.target)


def confluent_fails_on_a_missing_schema(step):
    return step.codes == (500, 40403)


def confluent_keeps_the_guid_of_a_permanently_deleted_schema(step):
    ids = [it["id"] for it in step.before.values()]
    is_answered = step.call.route.endswith("/ids") and step.theirs.status == 200
    return is_answered and any(it["id"] not in ids for it in step.theirs.content)


def confluent_takes_a_deleted_reference_in_a_schema_that_it_has_cached(step):
    content = step.call.content
    targets = [step.before.get((it["subject"], it["version"])) for it in content.get("references", [])]
    return (
        (step.ours.code == 42201 or step.ours.content == {"is_compatible": False})
        and any(it is None or it.get("deleted") for it in targets)
        and any(it.call.content.get("schema") == content["schema"] for it in step.earlier)
    )


# The manual has a table of these.
INTENDED_DIFFERENCES = [
    our_answer_has_one_more_member,
    a_deleted_version_stays_when_its_schema_comes_again,
    deleted_versions_stay_when_the_mode_becomes_import,
    a_config_falls_back_member_by_member,
    a_text_alone_finds_any_version_with_it,
    a_repeated_request_with_a_version_gets_its_first_answer,
    a_text_is_stored_as_sent_also_with_normalize,
    the_order_of_custom_attributes_makes_no_other_avro_schema,
    a_schema_that_the_subject_has_is_compatible,
    an_import_never_replaces_a_version,
    compatibility_goes_by_the_metadata_that_the_version_would_get,
    latest_counts_deleted_versions_where_the_call_does,
    force_never_skips_compatibility,
    a_request_with_several_faults_may_get_another_one_named,
    aliases_tags_validation_of_fields_and_contexts_are_refused,
    confluent_fails_on_a_missing_schema,
    confluent_keeps_the_guid_of_a_permanently_deleted_schema,
    confluent_takes_a_deleted_reference_in_a_schema_that_it_has_cached,
]


def intent_of(step):
    return next((it for it in INTENDED_DIFFERENCES if step.difference and it(step)), None)


def is_fault(step):
    return bool(step.difference) and not intent_of(step)


def run(registries, calls):
    """The steps, up to the first one after which the registries hold different things."""
    name, steps = f"diff{uuid4().hex[:12]}", []
    theirs, ours = (Sender(it, name) for it in registries)
    try:
        for call in calls:
            steps.append(step := take_step(call, theirs, ours, steps))
            if call.registers and keeps_deleted_versions(step):
                # Deleting them here too lets the sequence go on.
                for version in [it["version"] for it in step.only_our_versions]:
                    route = "/subjects/{subject}/versions/{version}"
                    assert ours.send(Call("DELETE", route, call.subject, version, {"permanent": "true"})).status == 200
            elif step.has_parted:
                break
    finally:
        theirs.remove_subjects()
    return steps


def shortened(registries, steps):
    """Leaves out each call that the last step's difference does not need. The first call gives an id to count from."""
    for index in reversed(range(1, len(steps) - 1)):
        fewer = run(registries, [it.call for it in steps[:index] + steps[index + 1 :]])
        if len(fewer) == len(steps) - 1 and is_fault(fewer[-1]) and fewer[-1].title == steps[-1].title:
            steps = fewer
    return steps


def described(seed, steps):
    last = steps[-1]
    answers = [f"Confluent: {last.theirs.content}", f"ours:      {last.ours.content}"]
    return "\n  ".join([f"{last.title} (SEED={seed})", *(str(it.call) for it in steps), *answers])


def test_generated_calls_get_confluents_answers(cleanup, server):
    registries = [Registry(cleanup, it) for it in [ADDRESS, server.url]]
    seeds = [int(os.environ["SEED"])] if "SEED" in os.environ else range(int(os.environ.get("SEEDS", "30")))
    counts, faults = Counter(), defaultdict(list)
    for seed in seeds:
        steps = run(registries, Generator(seed).calls(CALLS))
        for step in steps:
            intent = intent_of(step)
            counts[intent.__name__ if intent else step.title if step.difference else f"both {step.ours.code}"] += 1
            if is_fault(step):
                faults[step.title].append((seed, [it for it in step.earlier if it.may_have_written] + [step]))
    print(f"{counts.total()} calls", *(f"{count:6} {name}" for name, count in sorted(counts.items())), sep="\n")
    examples = [min(faults[title], key=lambda it: len(it[1])) for title in sorted(faults)]
    if len(seeds) == 1:
        examples = [(seed, shortened(registries, steps)) for seed, steps in examples]
    if examples:
        pytest.fail("\n\n".join(described(*it) for it in examples), pytrace=False)
