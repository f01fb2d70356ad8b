"""A script can print, copy and store each result. These tests need no server."""

import copy
import dataclasses
import enum
import json
import pickle

import spilo
from spilo._convert import date_at
from support import Case, texts_of

KINDS = [kind for name in spilo.__all__ if isinstance(kind := getattr(spilo, name), type)]
MEMBERS = [member for kind in KINDS if issubclass(kind, enum.Enum) for member in kind]


class ValuesTest(Case):
    def test_a_member_of_an_enumeration_has_the_same_texts_in_each_python(self) -> None:
        self.assertIn(spilo.Role.PRIMARY, MEMBERS)
        for member in MEMBERS:
            name = f"{type(member).__name__}.{member.name}"
            shown = f"<{name}: {member.value!r}>"
            self.assertEqual(texts_of(member), [name, shown, name, shown])
            self.assertEqual(json.loads(json.dumps(member)), member.name.lower())
            self.assertIs(pickle.loads(pickle.dumps(member)), member)

    def test_each_result_can_be_printed(self) -> None:
        content = (date_at(0), *MEMBERS)
        for kind in filter(dataclasses.is_dataclass, KINDS):
            result = kind(**{field.name: content for field in dataclasses.fields(kind)})
            for text in texts_of(result):
                self.assertRegex(text, f"(?s)^{kind.__name__}.*1970.*<Role.PRIMARY: 3>")
            self.assertEqual(copy.deepcopy(result), result)
            self.assertEqual(pickle.loads(pickle.dumps(result)), result)
