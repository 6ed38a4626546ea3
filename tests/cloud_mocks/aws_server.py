"""Serves moto, an AWS stand-in, with a check of AWS that moto lacks. Called by tests/harness/servers.rs.

A parameter's name with a slash must begin with one, when it is created and when it is read:
https://docs.aws.amazon.com/systems-manager/latest/APIReference/API_PutParameter.html"""

import moto.server
from moto.ssm.exceptions import ValidationException
from moto.ssm.responses import SimpleSystemManagerResponse


def checked(action):
    def wrapper(self):
        name = self._get_param("Name")
        if "/" in name and not name.startswith(("/", "arn:")):
            raise ValidationException("Parameter name: can't be prefixed with \"ssm\" (case-insensitive).")
        return action(self)

    return wrapper


for action in ("get_parameter", "put_parameter"):
    setattr(SimpleSystemManagerResponse, action, checked(getattr(SimpleSystemManagerResponse, action)))
moto.server.main()
